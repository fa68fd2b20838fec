/* A FieldsV1 set with its keys in order, as field_order.in_order makes it. What is in order already is not copied. */
#include "node.h"

/* Return the size of `k:{"name":"` if a key is `k:{"name":"value"}` and has no escape, or else 0. */
static size_t head_of_simple_key(const char *key, size_t size)
{
    size_t quotes[4], count = 0;
    for (size_t at = 0; at < size; at++) {
        if ((unsigned char)key[at] < ' ' || key[at] == '\\' || (key[at] == '"' && count == 4))
            return 0;
        if (key[at] == '"')
            quotes[count++] = at;
    }
    int is_simple = count == 4 && memcmp(key, "k:{\"", 4) == 0 && memcmp(key + quotes[1], "\":\"", 3) == 0 &&
                    quotes[3] == size - 2 && key[size - 1] == '}';
    return is_simple ? quotes[2] + 1 : 0;
}

/* Tell whether one key is certainly before another, both as a text and by its rank. */
static int is_before(PyObject *first, PyObject *second)
{
    Py_ssize_t size, other_size;
    const char *one = PyUnicode_AsUTF8AndSize(first, &size);
    const char *other = one ? PyUnicode_AsUTF8AndSize(second, &other_size) : nullptr;
    if (!other)
        return unusual() != nullptr;
    if (strcmp(one, other) >= 0)
        return 0;
    if ((size == 1 && *one == '.') || (strncmp(one, "f:", 2) == 0 && strncmp(other, "f:", 2) == 0))
        return 1;
    size_t head = head_of_simple_key(one, (size_t)size), at = 0;
    while (one[at] == other[at])
        at++;
    /* A value that ends here is the smaller one, whatever character the other has. */
    return head && at >= head && other[at] != '"' && head_of_simple_key(other, (size_t)other_size) == head;
}

static int is_plainly_sorted(PyObject *tree)
{
    PyObject *key, *last = nullptr;
    for (Py_ssize_t at = 0; PyDict_Next(tree, &at, &key, nullptr); last = key)
        if (!PyUnicode_CheckExact(key) || (last && !is_before(last, key)))
            return 0;
    return 1;
}

static int has_order(PyObject *tree, PyObject *keys)
{
    PyObject *key;
    for (Py_ssize_t at = 0, index = 0; PyDict_Next(tree, &at, &key, nullptr); index++)
        if (index >= PyList_Size(keys) || PyList_GetItem(keys, index) != key)
            return 0;
    return 1;
}

/* Return a tree whose own keys are in the order that `sorted_keys` gives. */
static PyObject *with_sorted_keys(PyObject *tree, PyObject *sorted_keys)
{
    if (is_plainly_sorted(tree))
        return Py_NewRef(tree);
    PyObject *keys = PyObject_CallFunctionObjArgs(sorted_keys, tree, nullptr), *made = nullptr;
    if (keys && PyList_CheckExact(keys))
        made = has_order(tree, keys) ? Py_NewRef(tree) : PyDict_New();
    for (Py_ssize_t at = 0; made && made != tree && at < PyList_Size(keys); at++) {
        PyObject *key = PyList_GetItem(keys, at);
        made = if_filled(made, set_new(made, key, Py_XNewRef(PyDict_GetItem(tree, key))));
    }
    Py_XDECREF(keys);
    return made;
}

static PyObject *ordered(PyObject *tree, PyObject *sorted_keys, int depth)
{
    if (!PyDict_CheckExact(tree) || !PyDict_Size(tree))
        return Py_NewRef(tree);
    PyObject *made = depth <= MAX_DEPTH ? with_sorted_keys(tree, sorted_keys) : nullptr, *key, *below;
    for (Py_ssize_t at = 0; made && PyDict_Next(tree, &at, &key, &below);) {
        PyObject *inner = ordered(below, sorted_keys, depth + 1);
        if (inner == below) {
            Py_DECREF(inner);
            continue;
        }
        if (made == tree) {
            Py_DECREF(made);
            made = PyDict_Copy(tree);
        }
        made = if_filled(made, made && inner ? PyDict_SetItem(made, key, inner) : -1);
        Py_XDECREF(inner);
    }
    return made;
}

PyObject *in_order(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *tree, *sorted_keys;
    return PyArg_ParseTuple(args, "OO", &tree, &sorted_keys) ? finished(ordered(tree, sorted_keys, 0)) : nullptr;
}
