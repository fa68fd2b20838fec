"""What a seed can run. `raft` has plain clients only; `client` adds the API server's, and its hop; `hop` has
only those, and takes a fraction of the time. `repair` and `restore` are described in `recovery`, and
`large` has a module of its own."""

from tests.sim.store.client_simulation import ClientSimulation, HopSimulation
from tests.sim.store.large import LargeSimulation
from tests.sim.store.recovery import RepairSimulation, RestoreSimulation
from tests.sim.store.simulation import Simulation

SCENARIOS: dict[str, type[Simulation]] = {
    "raft": Simulation,
    "client": ClientSimulation,
    "hop": HopSimulation,
    "repair": RepairSimulation,
    "restore": RestoreSimulation,
    "large": LargeSimulation,
}
