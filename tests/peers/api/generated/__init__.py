"""Requests that are generated from seeds, and sent to both API servers.

drawing      values for a schema, from the words in values.yaml
edits        one change of an object, and the same change as each kind of patch
definitions  schemas of custom resources
queries      label and field selectors
pair         sends a request to both sides, compares the answers, and shrinks a request whose answers differ
ownership    notes on the fields whose owners differ
walks        what one seed does
known        the differences that may stay, from known.yaml
"""
