"""The CEL expressions of admission policies and match conditions, independent of any request.

names.py           the variables that they may use
authorizer.py      the variable `authorizer`, which checks the user's permissions
expressions.py     one expression: compiled once, evaluated within a budget
type_checking.py   a policy's expressions against the types that it is about
"""
