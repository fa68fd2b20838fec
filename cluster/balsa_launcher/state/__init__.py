"""The files of a cluster's state directory; `balsa_launcher.home` has their paths.

spec_file    cluster.json and components.json, with their formats
roster       the control-plane machines; `store_record` has the original, with their `shared_settings`
joined       the state of a machine that has joined a cluster
set_aside    the store's data and the keys of an earlier membership
urls         the URLs at which this machine reaches Ingresses and Services
catalog      all clusters of this user
project      the balsa.yaml that a cluster was made from
file_settings  the settings that each cluster file gave
pod_access     what pods were allowed, and which of them have kept it
project_link  the link from a project's folder to its state in the user's data directory
git          the .gitignore that hides the directory
layout       which files are Balsa's, so that no others are deleted
pki          certificates; `kubeconfigs`: the files that use them
ports        free ports and listening sockets on the loopback interface
instances    which machines of the local cloud are stopped or deleted
images       which images run this machine's programs
pod_rights   work on files that belong to the users of pods
relocation   what stored objects become in another directory, or with other address ranges
intents      what a command was about to do, in case it is killed
trial        what is needed to roll back shared settings that are on trial
unfinished_restore  the mark of a `balsa restore` that was interrupted
"""
