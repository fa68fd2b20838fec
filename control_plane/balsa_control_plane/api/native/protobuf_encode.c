/* From a JSON value to a protobuf message, as protobuf_wire.encode does it. */
#include "buffer.h"

static int put_fields(Buffer *out, PyObject *plan, PyObject *obj, int depth);

static int put_string(Buffer *out, long number, PyObject *value)
{
    Py_ssize_t size;
    const char *text = PyUnicode_CheckExact(value) ? PyUnicode_AsUTF8AndSize(value, &size) : nullptr;
    if (text)
        return put_bytes(out, number, text, size);
    unusual();
    return -1;
}

static int put_integer(Buffer *out, long number, PyObject *value)
{
    int overflow = 1;
    long long integer = PyLong_CheckExact(value) ? PyLong_AsLongLongAndOverflow(value, &overflow) : 0;
    return overflow ? -1 : put_head(out, number, WIRE_VARINT, (uint64_t)integer);
}

static int put_message(Buffer *out, long number, PyObject *plan, PyObject *value, int depth)
{
    if (put_head(out, number, WIRE_BYTES, 0) < 0)
        return -1;
    size_t start = out->size;
    return put_fields(out, plan, value, depth + 1) < 0 ? -1 : close_nested(out, start);
}

static int put_by_python(Buffer *out, long number, PyObject *encoder, PyObject *value)
{
    PyObject *made = PyObject_CallFunctionObjArgs(encoder, value, nullptr);
    int status = made && PyBytes_Check(made) ? put_bytes(out, number, PyBytes_AsString(made), PyBytes_Size(made)) : -1;
    Py_XDECREF(made);
    return status;
}

int put_value(Buffer *out, long number, PyObject *field, PyObject *value, int depth)
{
    switch (number_of(field, KIND)) {
    case STRING:
        return put_string(out, number, value);
    case INTEGER:
        return put_integer(out, number, value);
    case BOOLEAN:
        return PyBool_Check(value) ? put_head(out, number, WIRE_VARINT, value == Py_True) : -1;
    case MESSAGE:
        return put_message(out, number, MEMBER(field, NESTED), value, depth);
    case SCALAR:
    case SPECIAL:
        return put_by_python(out, number, MEMBER(MEMBER(field, NESTED), ENCODER), value);
    }
    return -1;
}

static int put_entries(Buffer *out, long number, PyObject *field, PyObject *map, int depth)
{
    PyObject *key, *value;
    for (Py_ssize_t at = 0; PyDict_Next(map, &at, &key, &value);) {
        if (put_head(out, number, WIRE_BYTES, 0) < 0)
            return -1;
        size_t start = out->size;
        if (put_string(out, ENTRY_KEY, key) < 0 || put_value(out, ENTRY_VALUE, field, value, depth) < 0 ||
            close_nested(out, start) < 0)
            return -1;
    }
    return 0;
}

static int put_items(Buffer *out, long number, PyObject *field, PyObject *items, int depth)
{
    for (Py_ssize_t at = 0; at < PyList_Size(items); at++)
        if (put_value(out, number, field, PyList_GetItem(items, at), depth) < 0)
            return -1;
    return 0;
}

static int put_field(Buffer *out, PyObject *field, PyObject *value, int depth)
{
    long number = number_of(field, NUMBER);
    switch (number_of(field, SHAPE)) {
    case MAP:
        return PyDict_CheckExact(value) ? put_entries(out, number, field, value, depth) : -1;
    case REPEATED:
        return PyList_CheckExact(value) ? put_items(out, number, field, value, depth) : -1;
    }
    return put_value(out, number, field, value, depth);
}

/* Append the fields that the message knows, and collect the others in `rest`, if there is one. */
static int put_known(Buffer *out, PyObject *by_name, PyObject *obj, PyObject *rest, int depth)
{
    PyObject *key, *value;
    for (Py_ssize_t at = 0; PyDict_Next(obj, &at, &key, &value);) {
        if (value == Py_None)
            continue;
        PyObject *field = PyDict_GetItem(by_name, key);
        if (field ? put_field(out, field, value, depth) < 0 : rest && PyDict_SetItem(rest, key, value) < 0)
            return -1;
    }
    return 0;
}

/* Append the structs that Go embeds, unless they are empty. */
static int put_inlined(Buffer *out, PyObject *inlined, PyObject *rest, int depth)
{
    for (Py_ssize_t at = 0; at < PyList_Size(inlined); at++) {
        PyObject *field = PyList_GetItem(inlined, at);
        size_t before = out->size;
        if (number_of(field, KIND) != MESSAGE || put_head(out, number_of(field, NUMBER), WIRE_BYTES, 0) < 0)
            return -1;
        size_t start = out->size;
        if (put_fields(out, MEMBER(field, NESTED), rest, depth + 1) < 0)
            return -1;
        if (out->size == start)
            out->size = before;
        else if (close_nested(out, start) < 0)
            return -1;
    }
    return 0;
}

static int put_fields(Buffer *out, PyObject *plan, PyObject *obj, int depth)
{
    if (depth > MAX_DEPTH || !PyDict_CheckExact(obj))
        return -1;
    PyObject *by_name = MEMBER(plan, BY_NAME), *inlined = MEMBER(plan, INLINED);
    if (!PyList_Size(inlined))
        return put_known(out, by_name, obj, nullptr, depth);
    PyObject *rest = PyDict_New();
    int status = rest && put_known(out, by_name, obj, rest, depth) == 0 ? put_inlined(out, inlined, rest, depth) : -1;
    Py_XDECREF(rest);
    return status;
}

PyObject *encode_message(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *plan, *obj;
    if (!PyArg_ParseTuple(args, "O!O", &PyTuple_Type, &plan, &obj))
        return nullptr;
    Buffer out = {nullptr, 0, 0};
    PyObject *made = put_fields(&out, plan, obj, 0) < 0 ? nullptr : PyBytes_FromStringAndSize(out.data, out.size);
    PyMem_Free(out.data);
    return finished(made);
}
