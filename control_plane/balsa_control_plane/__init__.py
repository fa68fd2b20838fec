"""The control plane: Kubernetes' API server, scheduler and controller managers, and what they share.

api/          what the Kubernetes API is, as data: resources, schemas, defaults, validation
apiserver/    the API server, which is the only part that talks to the store
cel/          the expression language of policies, custom resources and device classes
journal/      every change of every object, with author and cause
client/       the API client, informers, work queues, leader election
scheduler/    chooses a node for each pod
controllers/  the controller manager: one file or folder for each controller
cloud/        the cloud-controller-manager, and the cloud that is this machine
"""
