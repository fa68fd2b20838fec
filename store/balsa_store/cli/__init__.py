"""The actions of `balsa store` that work on members and their files, without a supervised cluster.

the commands   main chooses among certs_command, snapshot_command, status_command and verify_command
their parts    credentials, snapshot_download, status_table
"""
