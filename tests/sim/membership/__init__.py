"""Control-plane machines under drawn commands, kills, partitions and losses, from a seed.

The decisions are the product's: `balsa_launcher.machines.plan` and `voters`, `Roster`, and `settings_trial`. Disks,
the store and the agents' loops are a model, in which a majority replicates at once.

world        machines, stores, and what an agent does at each look
commands     each command as a generator that yields before every step
simulation   draws the events, and checks what must hold
defects      mistakes that it has to find
"""
