"""One file per verb: how any resource is created, read, listed, watched, changed and deleted.

the verbs     create, get, list, watch, update, patch, apply, delete
the request   body, options
all writes    write (admission and compare-and-swap), lifecycle (system metadata and deletion), managers,
              refusals (the causes of an invalid object)
the response  respond
"""
