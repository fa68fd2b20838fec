"""The parts of etcd's protobuf encoding that gRPC and the snapshot files share: `reader` and `records`."""

ALARMS = {"NONE": 0, "NOSPACE": 1, "CORRUPT": 2}  # the numbers of etcd's AlarmType
