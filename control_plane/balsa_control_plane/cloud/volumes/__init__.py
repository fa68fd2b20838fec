"""Volumes of a cloud: what upstream's external-provisioner, -attacher and -resizer do beside a driver.

plan.py          the objects, pure
driver.py        calls the CSI driver, and starts it at the first call
keeper.py        keeps the driver running while the cluster has any of its volumes
provisioner.py   makes, grows and deletes volumes
local_clones.py  copies volumes of the class standard, which has no driver
attacher.py      attaches them to nodes
"""
