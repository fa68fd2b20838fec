"""The Container Storage Interface, version 1, as far as the control plane and the local cloud's driver speak it.

`server.py` serves a driver's services at a unix socket. The messages are in
`balsa_control_plane/client/csi_messages.py`.
"""
