/* Sets of fields as paths and as FieldsV1, as the API server's patch/apply/fields.py and field_order.py make them. */
#include "node.h"
#include <stdio.h>

#define MAX_KEY_BYTES 256

typedef struct {
    char text[MAX_KEY_BYTES];
    size_t size;
} Key;

static int put(Key *key, const char *text, size_t size)
{
    if (size > MAX_KEY_BYTES - key->size)
        return 0;
    memcpy(key->text + key->size, text, size);
    key->size += size;
    return 1;
}

/* Append an integer, or a string that needs no escape, as JSON. Return whether it is one, and fits. */
static int put_scalar(Key *key, PyObject *value)
{
    if (value && PyLong_CheckExact(value)) {
        char digits[24];
        int overflow, size = snprintf(digits, sizeof digits, "%lld", PyLong_AsLongLongAndOverflow(value, &overflow));
        return !overflow && put(key, digits, (size_t)size);
    }
    Py_ssize_t size;
    const char *text = value && PyUnicode_CheckExact(value) ? PyUnicode_AsUTF8AndSize(value, &size) : nullptr;
    for (Py_ssize_t at = 0; text && at < size; at++)
        if ((unsigned char)text[at] < ' ' || text[at] == '"' || text[at] == '\\')
            return 0;
    return text && put(key, "\"", 1) && put(key, text, (size_t)size) && put(key, "\"", 1);
}

/* Return the key of an element that has all its key fields, or nullptr without an exception. */
static PyObject *usual_key(PyObject *element, PyObject *node)
{
    PyObject *names = PyDict_Check(element) ? attribute(node, KEY_NAMES) : nullptr;
    Py_ssize_t count = names ? PyTuple_Size(names) : 0;
    Key key = {.text = "k:", .size = 2};
    for (Py_ssize_t at = 0; at < count; at++) {
        PyObject *name = PyTuple_GetItem(names, at);
        if (!put(&key, at ? "," : "{", 1) || !put_scalar(&key, name) || !put(&key, ":", 1) ||
            !put_scalar(&key, PyDict_GetItem(element, name)))
            return unusual();
    }
    return count > 0 && put(&key, "}", 1) ? PyUnicode_FromStringAndSize(key.text, (Py_ssize_t)key.size) : unusual();
}

PyObject *key_of(PyObject *element, PyObject *node, PyObject *element_key)
{
    if (PyErr_Occurred())
        return nullptr;
    PyObject *key = usual_key(element, node);
    return key ? key : PyObject_CallFunctionObjArgs(element_key, element, node, nullptr);
}

PyObject *element_key(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *element, *node;
    return PyArg_ParseTuple(args, "OO", &element, &node) ? finished(usual_key(element, node)) : nullptr;
}

/* Return a path with one more step, and give up the reference to the step, which may be nullptr. */
static PyObject *longer(PyObject *path, PyObject *step)
{
    Py_ssize_t size = PyTuple_Size(path);
    PyObject *made = step ? PyTuple_New(size + 1) : nullptr;
    for (Py_ssize_t at = 0; made && at <= size; at++)
        PyTuple_SetItem(made, at, Py_NewRef(at < size ? PyTuple_GetItem(path, at) : step));
    Py_XDECREF(step);
    return made;
}

typedef struct {
    PyObject *found, *present, *element_key;
} Flattening;

static int flatten_into(const Flattening *walk, PyObject *value, PyObject *node, PyObject *path);

static int flatten_fields(const Flattening *walk, PyObject *value, PyObject *node, PyObject *path)
{
    PyObject *children = children_of(node), *key, *inner;
    int is_map = number(node, TYPE) == T_MAP, status = 0;
    for (Py_ssize_t at = 0; status == 0 && PyDict_Next(value, &at, &key, &inner);) {
        PyObject *below = longer(path, field_name(key));
        if (!below)
            return -1;
        if (is_map || (PyDict_Check(inner) && !PyDict_Size(inner)))
            status = PyDict_SetItem(walk->found, below, walk->present);
        status = status < 0 ? -1 : flatten_into(walk, inner, child(children, key), below);
        Py_DECREF(below);
    }
    return status;
}

/* Elements that share a key are unusual. */
static int flatten_elements(const Flattening *walk, PyObject *value, PyObject *node, PyObject *path)
{
    int status = 0;
    for (Py_ssize_t at = 0; status == 0 && at < PyList_Size(value); at++) {
        PyObject *element = PyList_GetItem(value, at), *key = key_of(element, node, walk->element_key);
        PyObject *below = key ? longer(path, key) : unusual(); /* Python may meet another error first */
        status = !below || PyDict_GetItem(walk->found, below) ? -1 : PyDict_SetItem(walk->found, below, walk->present);
        if (status == 0 && PyDict_Check(element))
            status = flatten_into(walk, element, attribute(node, ELEMENT), below);
        Py_XDECREF(below);
    }
    return status;
}

static int flatten_into(const Flattening *walk, PyObject *value, PyObject *node, PyObject *path)
{
    if (PyTuple_Size(path) > MAX_DEPTH || PyErr_Occurred() || node == Py_None)
        return -1;
    if (PyDict_Check(value) && !is(node, IS_ATOMIC))
        return flatten_fields(walk, value, node, path);
    if (PyList_Check(value) && is(node, IS_KEYED))
        return flatten_elements(walk, value, node, path);
    return PyTuple_Size(path) ? PyDict_SetItem(walk->found, path, value) : 0;
}

PyObject *flatten(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *value, *node, *path;
    Flattening walk;
    if (!PyArg_ParseTuple(args, "OOO!OO", &value, &node, &PyTuple_Type, &path, &walk.present, &walk.element_key))
        return nullptr;
    if (!(walk.found = PyDict_New()))
        return nullptr;
    int status = flatten_into(&walk, value, node == Py_None ? nullptr : node, path);
    return finished(if_filled(walk.found, PyErr_Occurred() ? -1 : status));
}

static int read_paths(PyObject *found, PyObject *tree, PyObject *path)
{
    PyObject *key, *inner;
    int status = PyTuple_Size(path) > MAX_DEPTH ? -1 : 0;
    if (status == 0 && PyTuple_Size(path) && (!PyDict_Size(tree) || PyDict_GetItem(tree, node_names[SELF])))
        status = PySet_Add(found, path);
    for (Py_ssize_t at = 0; status == 0 && PyDict_Next(tree, &at, &key, &inner);) {
        if (!PyUnicode_CheckExact(key))
            return -1;
        if (PyDict_Check(inner) && PyUnicode_Compare(key, node_names[SELF]) != 0) {
            PyObject *below = longer(path, Py_NewRef(key));
            status = below ? read_paths(found, inner, below) : -1;
            Py_XDECREF(below);
        }
    }
    return status;
}

PyObject *paths_of(PyObject *Py_UNUSED(module), PyObject *tree)
{
    PyObject *root = PyDict_Check(tree) ? PyTuple_New(0) : nullptr, *found = root ? PyFrozenSet_New(nullptr) : nullptr;
    found = found ? if_filled(found, read_paths(found, tree, root)) : nullptr;
    Py_XDECREF(root);
    return finished(found);
}

/* Add a path to a tree. A step that sorts before `.` is unusual. */
static int add_path(PyObject *tree, PyObject *path)
{
    Py_ssize_t size = PyTuple_CheckExact(path) ? PyTuple_Size(path) : 0;
    for (Py_ssize_t at = 0; at < size; at++) {
        PyObject *step = PyTuple_GetItem(path, at);
        if (!PyUnicode_CheckExact(step) || PyUnicode_Compare(step, node_names[SELF]) <= 0)
            return -1;
        PyObject *below = PyDict_GetItem(tree, step);
        int is_listed_with_members = below && (at == size - 1) == (PyDict_Size(below) > 0);
        if (is_listed_with_members && set_new(below, node_names[SELF], PyDict_New()) < 0)
            return -1;
        if (!below && set_new(tree, step, below = PyDict_New()) < 0)
            return -1;
        tree = below;
    }
    return size ? 0 : -1;
}

PyObject *tree_of(PyObject *Py_UNUSED(module), PyObject *paths)
{
    PyObject *iterator = PyObject_GetIter(paths), *tree = iterator ? PyDict_New() : nullptr, *path;
    while (tree && (path = PyIter_Next(iterator))) {
        tree = if_filled(tree, add_path(tree, path));
        Py_DECREF(path);
    }
    Py_XDECREF(iterator);
    return finished(if_filled(tree, PyErr_Occurred() ? -1 : 0));
}
