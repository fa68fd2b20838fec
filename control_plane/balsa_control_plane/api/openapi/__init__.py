"""OpenAPI as kubectl and client generators read it: v2 (JSON and protobuf) and v3, one document per group
version.

paths.py          the operations of a built-in resource
dialects.py       writes operations in the syntax of v2 and of v3
documents.py      whole documents, made from definitions and resources; the build writes them to files
gnostic.py        the protobuf form of a v2 document
custom_paths.py   the operations of a custom resource
custom_schema.py  the schema of a custom resource
additions.py      what custom resources and aggregated servers add to the documents
served.py         what a running server answers, from the built files
"""
