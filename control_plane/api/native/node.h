/* A place in a schema, read from the attributes of schema_nodes.Node.
 *
 * A node never changes, and keeps all that its attributes return, so their values are borrowed here.
 */
#pragma once
#include "walk.h"

enum { T_STRING, T_INTEGER, T_BOOLEAN, T_STRUCT, T_ARRAY, T_MAP, T_NUMBER, T_BYTES, T_ANY = 12 }; /* schema_types */

typedef enum { TYPE, BITS, DROP_EMPTY, IS_POINTER, IS_ATOMIC, IS_KEYED, FIELDS, ELEMENT, ALWAYS, UNSET, NAMES } Name;

extern PyObject *node_names[NAMES];

/* Return NULL only with an exception set, which the callers look for at the end of each container. */
static inline PyObject *attribute(PyObject *node, Name name)
{
    PyObject *value = node && !PyErr_Occurred() ? PyObject_GetAttr(node, node_names[name]) : NULL;
    Py_XDECREF(value);
    return value;
}

static inline int is(PyObject *node, Name name)
{
    return attribute(node, name) == Py_True;
}

static inline long number(PyObject *node, Name name)
{
    PyObject *value = attribute(node, name);
    return value ? PyLong_AsLong(value) : -1;
}
