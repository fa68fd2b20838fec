/* An object as its schema has it, as decode.decode makes it. Unknown fields and nulls in lists are unusual. */
#include "node.h"

PyObject *node_names[NAMES];

int intern_node_names(void)
{
    static const char *const spelled[NAMES] = {
        "type", "bits", "drop_empty", "is_pointer", "is_atomic", "is_keyed", "key_names", "unset", "is_null_when_unset",
        "fields", "element", "always", "_fields", "_item", "_always", ".", "f:",
    };
    for (int name = 0; name < NAMES; name++)
        if (!(node_names[name] = PyUnicode_InternFromString(spelled[name])))
            return -1;
    return 0;
}

static PyObject *normalized(PyObject *node, long type, PyObject *value, PyObject *leaf, int depth);

/* Add the fields that Go always writes. */
static int complete(PyObject *out, PyObject *node)
{
    PyObject *always = attribute(node, ALWAYS);
    for (Py_ssize_t at = 0; always && at < PyTuple_Size(always); at++) {
        PyObject *pair = PyTuple_GetItem(always, at), *key = PyTuple_GetItem(pair, 0), *child = PyTuple_GetItem(pair, 1);
        if (PyDict_GetItem(out, key))
            continue;
        int is_struct = number(child, TYPE) == T_STRUCT && !is(child, IS_POINTER);
        PyObject *unset = is_struct ? PyDict_New() : Py_XNewRef(attribute(child, UNSET));
        if (set_new(out, key, unset) < 0 || (is_struct && complete(unset, child) < 0))
            return -1;
    }
    return PyErr_Occurred() ? -1 : 0;
}

static int fill_struct(PyObject *out, PyObject *node, PyObject *value, PyObject *leaf, int depth)
{
    PyObject *fields = attribute(node, FIELDS), *key, *item;
    for (Py_ssize_t at = 0; fields && PyDict_Next(value, &at, &key, &item);) {
        PyObject *child = PyDict_GetItem(fields, key);
        if (child && item == Py_None)
            continue;
        long type = number(child, TYPE);
        PyObject *made = type < 0 ? nullptr : normalized(child, type, item, leaf, depth + 1);
        if (made && (made == Py_None || (type != T_STRUCT && PyObject_Not(made) && is(child, DROP_EMPTY))))
            Py_DECREF(made);
        else if (set_new(out, key, made) < 0)
            return -1;
    }
    return complete(out, node);
}

static int fill_map(PyObject *out, PyObject *child, PyObject *value, PyObject *leaf, int depth)
{
    long type = number(child, TYPE);
    PyObject *key, *item;
    for (Py_ssize_t at = 0; type >= 0 && PyDict_Next(value, &at, &key, &item);)
        if (set_new(out, key, normalized(child, type, item, leaf, depth + 1)) < 0)
            return -1;
    return type < 0 ? -1 : 0;
}

static int fill_array(PyObject *out, PyObject *child, PyObject *value, PyObject *leaf, int depth)
{
    long type = number(child, TYPE);
    for (Py_ssize_t at = 0; type >= 0 && at < PyList_Size(value); at++) {
        PyObject *made = normalized(child, type, PyList_GetItem(value, at), leaf, depth + 1);
        int status = made ? PyList_Append(out, made) : -1;
        Py_XDECREF(made);
        if (status < 0)
            return -1;
    }
    return type < 0 ? -1 : 0;
}

static int fits(PyObject *value, long bits)
{
    int overflow = 1;
    long long integer = PyLong_CheckExact(value) ? PyLong_AsLongLongAndOverflow(value, &overflow) : 0;
    return !overflow && (bits == 64 || (bits == 32 && integer == (int32_t)integer));
}

/* Tell whether a text has a layout in which a digit stands for any digit up to it. The year 1 means no time. */
static int is_time(const char *text, Py_ssize_t size, const char *layout)
{
    if ((size_t)size != strlen(layout) || memcmp(text, "0001", 4) == 0)
        return 0;
    for (; *layout; layout++, text++)
        if (*layout >= '0' && *layout <= '9' ? *text < '0' || *text > *layout : *text != *layout)
            return 0;
    return 1;
}

/* Tell whether a value of a type that has several spellings is certainly in the canonical one. */
static int is_canonical(long type, PyObject *value)
{
    if (type == T_INT_OR_STRING)
        return PyUnicode_CheckExact(value) || fits(value, 32);
    if (!PyUnicode_CheckExact(value) || (type != T_BYTES && type != T_TIME && type != T_MICRO_TIME))
        return 0;
    Py_ssize_t size;
    const char *text = PyUnicode_AsUTF8AndSize(value, &size);
    if (!text)
        return unusual() != nullptr;
    if (type == T_BYTES)
        return is_base64(text, size);
    return is_time(text, size, type == T_TIME ? "9999-19-39T29:59:59Z" : "9999-19-39T29:59:59.999999Z");
}

static PyObject *normalized(PyObject *node, long type, PyObject *value, PyObject *leaf, int depth)
{
    PyObject *out;
    if (value == Py_None || depth > MAX_DEPTH)
        return nullptr;
    switch (type) {
    case T_STRING:
        return PyUnicode_CheckExact(value) ? Py_NewRef(value) : nullptr;
    case T_INTEGER:
        return fits(value, number(node, BITS)) ? Py_NewRef(value) : nullptr;
    case T_BOOLEAN:
        return PyBool_Check(value) ? Py_NewRef(value) : nullptr;
    case T_ANY:
        return Py_NewRef(value);
    case T_STRUCT:
        out = PyDict_CheckExact(value) ? PyDict_New() : nullptr;
        return out ? if_filled(out, fill_struct(out, node, value, leaf, depth)) : nullptr;
    case T_MAP:
        out = PyDict_CheckExact(value) ? PyDict_New() : nullptr;
        return out ? if_filled(out, fill_map(out, attribute(node, ELEMENT), value, leaf, depth)) : nullptr;
    case T_ARRAY:
        out = PyList_CheckExact(value) ? PyList_New(0) : nullptr;
        return out ? if_filled(out, fill_array(out, attribute(node, ELEMENT), value, leaf, depth)) : nullptr;
    }
    if (is_canonical(type, value))
        return Py_NewRef(value);
    out = PyObject_CallFunctionObjArgs(leaf, node, value, nullptr);
    return out ? out : unusual(); /* the message would lack the path */
}

PyObject *normalize(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *node, *value, *leaf;
    if (!PyArg_ParseTuple(args, "OOO", &node, &value, &leaf))
        return nullptr;
    return finished(normalized(node, T_STRUCT, value, leaf, 0));
}
