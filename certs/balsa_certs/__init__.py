"""Certificates, keys and kubeconfig files: everything that says who a process is.

ca                   certificate authorities, and the certificates that they issue
serviceaccount       the keys that sign and verify service-account tokens; `token_keys` converts keys for PyJWT
tls                  TLS contexts; `key_exchange` limits them to elliptic curves, and `openssl` calls OpenSSL
                     directly
trust                finds the machine's certificate authorities
verification         verifies certificate chains by Go's rules, with `name_constraints`
client_ca            follows a file of client CAs, which may be replaced while a server runs
client_certificates  lets a server request a client certificate and verify it after the handshake
server_certificates  lets a client verify servers by Go's rules
kubeconfig           reads and writes kubeconfig files; `kubeconfig_merge` edits one that has other entries too
files                writes private files atomically
errors               the exceptions
"""
