"""The blocking client of the API, which the commands and the test kit share.

The kit loads these modules into other people's programs, so they import only the standard library and
`component_base`. What a failure means, and whether to try again, is for each caller to decide.
"""
