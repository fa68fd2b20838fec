"""One table of pods and images, run by Balsa's own runtime and by containerd with runc, and on odd machines.

case               what a case is, and short ways to write one
cases_of_images    every field of an image's configuration, and what layers can hold
cases_of_pods      the fields of a container and of its pod
cases_of_volumes   what is mounted, and how
images             makes the images from this machine's busybox
machines           default ACLs, limits, locales and the like, and a cluster under them
observe            runs cases in a cluster, and notes what became of each
"""
