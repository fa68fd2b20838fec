"""Encryption at rest: encrypts values before they are written to the store.

providers.py      aesgcm, aescbc, secretbox, identity: one key each, bytes in, bytes out
kms.py            envelopes whose key a key management service keeps (kms_wire.py, kms_service.py)
transformer.py    several keys for one resource: the first writes, all read
configuration.py  apiserver.config.k8s.io/v1 EncryptionConfiguration
masked_rules.py   finds and corrects rules that an earlier wildcard masks
client.py         a store client that encrypts what it writes and decrypts what it reads
reload.py         reads the configuration again when its file has changed
errors.py         the error tree
"""
