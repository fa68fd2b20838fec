"""The parts of etcd's protobuf encoding that gRPC and the snapshot files share."""
