"""CEL, the Common Expression Language, as Kubernetes uses it: validation rules of custom resources, admission
policies, match conditions.

    from balsa_control_plane import cel

    program = cel.compile_expression("object.spec.replicas <= limit", {"object": cel.DYN, "limit": cel.INT})
    program.result_type                                # cel.BOOL: what is known of the result
    program.evaluate({"object": obj, "limit": 5})      # True, or EvaluationError

- `compile_expression(text, variables, functions=())` parses, checks and compiles once; a Program is immutable
  and may be kept and used from anywhere in the process. Raises `CompileError`, whose text is what a user of
  Kubernetes knows (`ERROR: <input>:1:5: undefined field 'x'` and so on, with the place).
- `variables` says what an expression may refer to, by type: BOOL, INT, UINT, DOUBLE, STRING, BYTES, NULL, DURATION,
  TIMESTAMP, DYN (anything, checked when it runs), `list_of(T)`, `map_of(K, V)`, `object_of(name, fields)`. Plain
  JSON values are CEL values. An object's fields are known, so that a misspelled one does not compile; objects are
  dicts.
- `Program.evaluate(values, budget=None)` raises `EvaluationError` (no such key, division by zero …) or
  `BudgetExceeded`. A value that is a `Lazy` is computed when it is first used. A `Budget` may be shared by several
  evaluations; without one an expression may cost PER_CALL_LIMIT. Cost is counted as Kubernetes counts it: about one
  for each step, more for work on long strings and lists; so a hostile expression ends in bounded time.
- `Program.most(size_at)` is what it may cost at most, where the caller says how large the variables may be.
- `functions` adds functions of the caller's own (an authorizer, say): see `functions.declare`. Values that are not
  CEL's own are instances of a class given to `opaque_type`. `messages` are types that an expression can make, and
  `bindings` allows it cel.bind.

Regular expressions are RE2's, as in Go, and take linear time. Kubernetes' libraries are in: lists, regex, url, ip,
cidr, quantity, semver, format, sets, strings, optional types, two-variable comprehensions; but for the authorizer,
which belongs to admission policies. Importing this package loads the compiler: import it where the first expression
is met.

    lexer.py  reader.py  parser.py  parse text into a tree (ast.py); macros.py expands macros, and literals.py reads
                                    literals
    checker.py  unification.py      infer types and resolve overloads (types.py, checked.py); literal_checks.py
                                    checks literals
    compiler.py                     compiles the tree to closures, with attributes.py, calls.py, folds.py and
                                    frame.py; depth.py raises the recursion limit for deep ones
    values.py  operators.py         the values at run time, and the operators on them
    functions.py                    declares functions; library/ has them all, and formatting.py has `format`
    budget.py  call_costs.py        count the cost at run time
    estimates.py                    estimates the highest cost, with call_estimates.py and ranges.py
    schemas.py  escaping.py         the types and field names of a structural schema
    policies/  devices.py           the environments of admission policies and of device selectors
    errors.py                       the error tree
"""

from balsa_control_plane.cel.budget import PER_CALL_LIMIT, Budget
from balsa_control_plane.cel.compiler import Program, compile_expression
from balsa_control_plane.cel.errors import BudgetExceeded, CELError, CompileError, EvaluationError
from balsa_control_plane.cel.types import (
    BOOL,
    BYTES,
    DOUBLE,
    DURATION,
    DYN,
    INT,
    NULL,
    STRING,
    TIMESTAMP,
    UINT,
    Type,
    list_of,
    map_of,
    object_of,
    opaque_type,
)
from balsa_control_plane.cel.values import Duration, Lazy, Timestamp, Uint

__all__ = [
    "BOOL",
    "BYTES",
    "DOUBLE",
    "DURATION",
    "DYN",
    "INT",
    "NULL",
    "PER_CALL_LIMIT",
    "STRING",
    "TIMESTAMP",
    "UINT",
    "Budget",
    "BudgetExceeded",
    "CELError",
    "CompileError",
    "Duration",
    "EvaluationError",
    "Lazy",
    "Program",
    "Timestamp",
    "Type",
    "Uint",
    "compile_expression",
    "list_of",
    "map_of",
    "object_of",
    "opaque_type",
]
