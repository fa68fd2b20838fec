"""The same requests to Balsa and to kube-apiserver with kube-controller-manager.

kinds.yaml has an object of each kind, which test_lives takes through its life while no controller runs;
scenarios has what test_controllers does while they do. comparing finds differences, and known lists those that
may stay. generated draws further requests from seeds. test_routes compares methods, paths and query parameters:
route_cells has its requests, and route_site sends them.
"""
