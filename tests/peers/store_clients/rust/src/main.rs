//! The story of tests/peers/store_clients with etcd-client.

use std::{env, error::Error, fs};

use etcd_client::{Certificate, Client, ConnectOptions, Identity, PutOptions, TlsOptions, WatchOptions};

fn file(name: &str) -> Result<Vec<u8>, Box<dyn Error>> {
    Ok(fs::read(env::var(format!("ETCDCTL_{name}"))?)?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let tls = TlsOptions::new()
        .ca_certificate(Certificate::from_pem(file("CACERT")?))
        .identity(Identity::from_pem(file("CERT")?, file("KEY")?));
    let urls = env::var("ETCDCTL_ENDPOINTS")?;
    let urls: Vec<_> = urls.split(',').collect();
    let mut client = Client::connect(urls, Some(ConnectOptions::new().with_tls(tls))).await?;
    let key = &*env::args().nth(1).ok_or("no key is given")?;
    let lease = client.lease_grant(60, None).await?.id();
    let put = client.put(key, "hello", Some(PutOptions::new().with_lease(lease))).await?;
    println!("get: {}", client.get(key, None).await?.kvs()[0].value_str()?);
    let since = WatchOptions::new().with_start_revision(put.header().ok_or("no header")?.revision());
    let mut stream = client.watch(key, Some(since)).await?;
    while let Some(answer) = stream.message().await? {
        if let Some(seen) = answer.events().first().and_then(|each| each.kv()) {
            println!("watch: {}", seen.value_str()?);
            break;
        }
    }
    client.lease_revoke(lease).await?;
    println!("after the lease: {}", client.get(key, None).await?.count());
    Ok(())
}
