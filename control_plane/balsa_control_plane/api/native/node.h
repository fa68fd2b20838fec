/* A place in a schema, read from the attributes of schema_nodes.Node.
 *
 * A node never changes, and keeps all that its attributes return, so their values are borrowed here.
 */
#pragma once
#include "walk.h"

enum { /* schema_types */
    T_STRING, T_INTEGER, T_BOOLEAN, T_STRUCT, T_ARRAY, T_MAP, T_NUMBER, T_BYTES, T_QUANTITY, T_INT_OR_STRING, T_TIME,
    T_MICRO_TIME, T_ANY
};

typedef enum {
    TYPE, BITS, DROP_EMPTY, IS_POINTER, IS_ATOMIC, IS_KEYED, KEY_NAMES, UNSET, IS_NULL_WHEN_UNSET,
    FIELDS, ELEMENT, ALWAYS,                /* properties, which are slow */
    KEPT_FIELDS, KEPT_ELEMENT, KEPT_ALWAYS, /* the slots of their results; None before the first call */
    SELF, FIELD,                            /* no attributes: "." and "f:" of FieldsV1 */
    NAMES
} Name;

extern PyObject *node_names[NAMES];

/* Return nullptr only with an exception set, which the callers look for at the end of each container. */
static inline PyObject *attribute(PyObject *node, Name name)
{
    Name slot = name >= FIELDS ? name + (KEPT_FIELDS - FIELDS) : name;
    PyObject *value = node && !PyErr_Occurred() ? PyObject_GetAttr(node, node_names[slot]) : nullptr;
    if (value == Py_None && slot != name) {
        Py_DECREF(value);
        value = PyObject_GetAttr(node, node_names[name]);
    }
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

/* Return where the children of a struct or a map are looked up: the fields of the one, the element of the other. */
static inline PyObject *children_of(PyObject *node)
{
    return attribute(node, number(node, TYPE) == T_MAP ? ELEMENT : FIELDS);
}

static inline PyObject *child(PyObject *children, PyObject *key)
{
    return children && PyDict_CheckExact(children) ? PyDict_GetItem(children, key) : children;
}

/* Return a new reference to a field's name in FieldsV1. */
static inline PyObject *field_name(PyObject *key)
{
    return PyUnicode_CheckExact(key) ? PyUnicode_Concat(node_names[FIELD], key) : nullptr;
}

/* Return a new reference to a list element's name in FieldsV1. `element_key` makes the unusual ones. */
PyObject *key_of(PyObject *element, PyObject *node, PyObject *element_key);
