"""Authentication, with every kind of credential that kube-apiserver knows. `build_authenticator` puts it together.

shared            interface, user, union, build, bearer, audiences
without a token   x509, front_proxy, anonymous, impersonation
service accounts  service_account_tokens, token_claims, token_issuer, token_signatures, token_usage, oidc_discovery,
                  old_tokens (the fault `token-renew`)
external issuers  oidc (by flags), configuration and structured (by file), external_issuer, remote_keys,
                  claim_mapping, distributed_claims
other tokens      token_file, bootstrap_token, machine_token, webhook
"""
