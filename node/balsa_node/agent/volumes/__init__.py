"""The volumes of pods: one file for each type, listed in `registry`; `manager` sets them up.

framework      interface, registry, manager, refresher, pod_files (where the directories of pods lie)
API objects    config_map, secret, downward_api, projected (with trust_bundle); they share api_object, sources,
               payload, atomic_writer, memory (a tmpfs for secrets) and renewal (faults that renew credentials)
on the node    empty_dir, image, node_start, usual_directories, host_path (with node_paths, system_paths and
               host_mounts; path_record and path_upgrade keep the paths of an upgraded cluster shared;
               withdrawn_paths finds the containers that keep a path which is no longer shared)
claims         persistent_volume_claim, local_path, csi, csi_growth (expansion), usage (statistics),
               single_pod (ReadWriteOncePod), claims_folder (the user's folder for their data)
for all types  subpath, nested (mount points inside read-only volumes), ownership (fsGroup), cleanup
"""
