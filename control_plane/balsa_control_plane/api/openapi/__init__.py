"""OpenAPI as kubectl and client generators read it: v2 (JSON and protobuf) and v3, one document per group
version.
"""
