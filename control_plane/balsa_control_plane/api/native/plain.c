/* Walks over JSON that need no schema. */
#include "walk.h"
#include <math.h>

/* Tell whether a value that is no container would come back from JSON as it is. */
static int is_plain_scalar(PyObject *value)
{
    int overflow = 0;
    if (PyLong_CheckExact(value))
        return PyLong_AsLongLongAndOverflow(value, &overflow), !overflow;
    return value == Py_None || PyBool_Check(value) || (PyFloat_CheckExact(value) && isfinite(PyFloat_AsDouble(value)));
}

static PyObject *copied(PyObject *value, int depth);

/* A copy of the whole table is quicker than one insertion after the other. */
static PyObject *copied_dict(PyObject *dict, int depth)
{
    PyObject *made = PyDict_Copy(dict), *key, *item;
    for (Py_ssize_t at = 0; made && PyDict_Next(dict, &at, &key, &item);)
        if (!PyUnicode_CheckExact(key))
            Py_CLEAR(made);
        else if (!PyUnicode_CheckExact(item) && !is_plain_scalar(item))
            made = if_filled(made, set_new(made, key, copied(item, depth + 1)));
    return made;
}

static PyObject *copied_list(PyObject *list, int depth)
{
    PyObject *made = PyList_GetSlice(list, 0, PY_SSIZE_T_MAX);
    for (Py_ssize_t at = 0; made && at < PyList_Size(made); at++) {
        PyObject *item = copied(PyList_GetItem(made, at), depth + 1);
        made = if_filled(made, item ? PyList_SetItem(made, at, item) : -1);
    }
    return made;
}

static PyObject *copied(PyObject *value, int depth)
{
    if (PyDict_CheckExact(value))
        return depth <= MAX_DEPTH ? copied_dict(value, depth) : nullptr;
    if (PyList_CheckExact(value))
        return depth <= MAX_DEPTH ? copied_list(value, depth) : nullptr;
    return PyUnicode_CheckExact(value) || is_plain_scalar(value) ? Py_NewRef(value) : nullptr;
}

PyObject *copy(PyObject *Py_UNUSED(module), PyObject *value)
{
    return finished(copied(value, 0));
}

/* Return how many keys all objects in a value have together, or -1 if it is too deep or holds a value of the type. */
static Py_ssize_t count_keys(PyObject *value, PyTypeObject *unwanted, int depth)
{
    PyObject *item;
    Py_ssize_t count = 0, below = 0;
    if (Py_TYPE(value) == unwanted || depth > MAX_DEPTH)
        return -1;
    if (PyUnicode_CheckExact(value))
        return 0;
    if (PyDict_Check(value))
        for (Py_ssize_t at = 0; below >= 0 && PyDict_Next(value, &at, nullptr, &item); count += below + 1)
            below = count_keys(item, unwanted, depth + 1);
    else if (PyList_Check(value))
        for (Py_ssize_t at = 0; below >= 0 && at < PyList_Size(value); at++, count += below)
            below = count_keys(PyList_GetItem(value, at), unwanted, depth + 1);
    return below < 0 ? -1 : count;
}

PyObject *lacks_type(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *value, *type;
    if (!PyArg_ParseTuple(args, "OO!", &value, &PyType_Type, &type))
        return nullptr;
    return PyBool_FromLong(count_keys(value, (PyTypeObject *)type, 0) >= 0);
}

/* Return the quote that ends the string that begins at `start`, or nullptr. */
static const char *closing_quote(const char *start, const char *end)
{
    for (const char *at = start; (at = memchr(at, '"', (size_t)(end - at))); at++) {
        const char *plain = at;
        while (plain > start && plain[-1] == '\\')
            plain--;
        if ((at - plain) % 2 == 0)
            return at;
    }
    return nullptr;
}

/* JSON has one colon outside its strings for each key. */
PyObject *has_every_key(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *value;
    const char *text;
    Py_ssize_t size, colons = 0;
    if (!PyArg_ParseTuple(args, "Oy#", &value, &text, &size))
        return nullptr;
    for (const char *at = text, *end = text + size; at < end; at++)
        if (*at == ':')
            colons++;
        else if (*at == '"' && !(at = closing_quote(at + 1, end)))
            Py_RETURN_FALSE;
    return PyBool_FromLong(colons == count_keys(value, nullptr, 0));
}

/* Tell whether a text is padded base64 on one line. Blocks of a fixed size let the compiler use vectors. */
int is_base64(const char *text, Py_ssize_t size)
{
    unsigned char block[64], is_wrong = size % 4 != 0;
    for (int padding = 0; padding < 2 && size && text[size - 1] == '='; padding++)
        size--;
    for (Py_ssize_t at = 0; at < size; at += (Py_ssize_t)sizeof block) {
        if (size - at >= (Py_ssize_t)sizeof block)
            memcpy(block, text + at, sizeof block);
        else
            memcpy(memset(block, 'A', sizeof block), text + at, (size_t)(size - at));
        for (size_t index = 0; index < sizeof block; index++) {
            unsigned char letter = (unsigned char)((block[index] | 0x20) - 'a');
            unsigned char slash_or_digit = (unsigned char)(block[index] - '/');
            is_wrong |= (letter >= 26) & (slash_or_digit >= 11) & (block[index] != '+');
        }
    }
    return !is_wrong;
}
