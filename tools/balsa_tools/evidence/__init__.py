"""What Balsa has observed of some pods, for `balsa why`, `balsa chaos` and a failed `balsa up`. It names no cause.

gather     reads a namespace's objects, logs, sockets and journal, and puts the most telling lines first
log_lines  finds the lines of a log that are new, that report errors, or that have stopped coming (pure)
statuses   words restarts, events and connections (pure)
routes     words what lies between a pod and the Services that it names (pure)
edits      chooses and words what people and programs have changed
mask       takes Secrets out of all that is quoted, and masked_cause out of an explanation (pure)
exported_secrets  collects what an export has to mask, and masked_objects masks its objects and logs (pure)
explained  adds evidence to an explanation of `balsa why`
"""
