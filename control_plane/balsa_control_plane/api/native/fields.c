/* The FieldsV1 set of a new object, as `created` and `_added` in the API server's patch/apply/trees.py make it.
 *
 * A node is nullptr where the schema does not know a place. `keying` is Python's `element_key`.
 */
#include "node.h"

static PyObject *added(PyObject *keying, PyObject *value, PyObject *node, int depth);

/* Add a field by its name, and give up the reference to its members. */
static int add_field(PyObject *tree, PyObject *key, PyObject *members)
{
    PyObject *name = members ? field_name(key) : nullptr;
    int status = name ? PyDict_SetItem(tree, name, members) : -1;
    Py_XDECREF(name);
    Py_XDECREF(members);
    return status;
}

static int add_fields(PyObject *keying, PyObject *tree, PyObject *value, PyObject *node, int depth)
{
    PyObject *children = children_of(node), *key, *inner;
    for (Py_ssize_t at = 0; PyDict_Next(value, &at, &key, &inner);)
        if (add_field(tree, key, added(keying, inner, child(children, key), depth + 1)) < 0)
            return -1;
    return 0;
}

static int add_elements(PyObject *keying, PyObject *tree, PyObject *value, PyObject *node, int depth)
{
    PyObject *below = attribute(node, ELEMENT);
    for (Py_ssize_t at = 0; below && at < PyList_Size(value); at++) {
        PyObject *element = PyList_GetItem(value, at);
        PyObject *key = key_of(element, node, keying);
        if (!key)
            return -1;
        int has_members = PyDict_Check(element) && !PyDict_GetItem(tree, key); /* a key that is there twice has none */
        int status = set_new(tree, key, has_members ? added(keying, element, below, depth + 1) : PyDict_New());
        Py_DECREF(key);
        if (status < 0)
            return -1;
    }
    return below ? 0 : -1;
}

static PyObject *added(PyObject *keying, PyObject *value, PyObject *node, int depth)
{
    int has_fields = PyDict_Check(value) && PyDict_Size(value) && !is(node, IS_ATOMIC);
    int has_elements = PyList_Check(value) && PyList_Size(value) && is(node, IS_KEYED);
    PyObject *tree = depth <= MAX_DEPTH && !PyErr_Occurred() ? PyDict_New() : nullptr;
    if (!tree || !(has_fields || has_elements))
        return tree;
    if (set_new(tree, node_names[SELF], PyDict_New()) < 0)
        return if_filled(tree, -1);
    return if_filled(tree, (has_fields ? add_fields : add_elements)(keying, tree, value, node, depth));
}

/* Tell whether a scalar is what the zero value of its Go struct has already. */
static int is_zero(PyObject *value, PyObject *node)
{
    if (node && value == Py_None && is(node, IS_NULL_WHEN_UNSET))
        return 1;
    if (!node || (value != Py_None && PyObject_IsTrue(value)) || is(node, DROP_EMPTY) || is(node, IS_POINTER))
        return 0;
    long type = number(node, TYPE);
    if (type == T_STRING || type == T_BYTES)
        return PyUnicode_Check(value);
    if (type == T_INTEGER || type == T_BOOLEAN || type == T_NUMBER)
        return value != Py_None && !PyUnicode_Check(value);
    return value == Py_None;
}

static PyObject *created(PyObject *keying, PyObject *value, PyObject *node, int depth);

static int add_created(PyObject *keying, PyObject *tree, PyObject *key, PyObject *value, PyObject *node, int depth)
{
    int is_struct = PyDict_Check(value) && number(node, TYPE) == T_STRUCT && !is(node, IS_POINTER);
    if (is_struct && !(is(node, IS_ATOMIC) && PyDict_Size(value))) {
        PyObject *members = created(keying, value, node, depth);
        if (!members || PyDict_Size(members))
            return add_field(tree, key, members);
        Py_DECREF(members);
        return 0;
    }
    if (!PyDict_Check(value) && !PyList_Check(value) && is_zero(value, node))
        return 0;
    PyObject *members = added(keying, value, node, depth);
    if (members && PyList_Check(value) && PyDict_Size(members) && !is(node, DROP_EMPTY) && !is(node, IS_POINTER))
        members = if_filled(members, PyDict_DelItem(members, node_names[SELF]));
    return add_field(tree, key, members);
}

static PyObject *created(PyObject *keying, PyObject *value, PyObject *node, int depth)
{
    PyObject *tree = depth <= MAX_DEPTH ? PyDict_New() : nullptr, *children = children_of(node), *key, *inner;
    for (Py_ssize_t at = 0; tree && PyDict_Next(value, &at, &key, &inner);)
        tree = if_filled(tree, add_created(keying, tree, key, inner, child(children, key), depth + 1));
    return if_filled(tree, PyErr_Occurred() ? -1 : 0);
}

PyObject *created_fields(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *value, *node, *keying;
    if (!PyArg_ParseTuple(args, "O!OO", &PyDict_Type, &value, &node, &keying))
        return nullptr;
    return finished(created(keying, value, node == Py_None ? nullptr : node, 0));
}
