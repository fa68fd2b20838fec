/* Equal parts of decoded objects become one part; sharing.py says who may do that.
 *
 * A table remembers the last part for each hash. Children are shared first, so two containers are equal if they have
 * the very same children. A container with a child that is new cannot be in the table, and is not put there: names
 * and UIDs push out one entry each, and keep nothing large alive.
 */
#include "walk.h"

#define SLOTS 16384
#define MAX_TEXT_CHARS 1024

static PyObject *table[SLOTS];

static uint64_t mixed(uint64_t hash, uint64_t more)
{
    hash = (hash ^ more) * 0x9E3779B97F4A7C15u;
    return hash ^ hash >> 29;
}

static int same_scalar(PyObject *one, PyObject *other)
{
    return PyObject_RichCompareBool(one, other, Py_EQ) == 1; /* of exact types, which raise nothing */
}

static int same_list(PyObject *one, PyObject *other)
{
    Py_ssize_t size = PyList_Size(one);
    if (PyList_Size(other) != size)
        return 0;
    for (Py_ssize_t at = 0; at < size; at++)
        if (PyList_GetItem(one, at) != PyList_GetItem(other, at))
            return 0;
    return 1;
}

/* The order of the keys counts, since it shows in what is written. */
static int same_dict(PyObject *one, PyObject *other)
{
    PyObject *key, *value, *other_key, *other_value;
    Py_ssize_t at = 0, other_at = 0;
    while (PyDict_Next(one, &at, &key, &value))
        if (!PyDict_Next(other, &other_at, &other_key, &other_value) || value != other_value ||
            !same_scalar(key, other_key))
            return 0;
    return PyDict_Size(one) == PyDict_Size(other);
}

/* Return the table's part that is the same as this one. If it has none, it gets this one, and nullptr is returned. */
static PyObject *known(PyObject *part, uint64_t hash, int (*same)(PyObject *, PyObject *))
{
    PyObject **slot = &table[mixed(hash, (uintptr_t)Py_TYPE(part)) % SLOTS], *before = *slot;
    if (before && Py_TYPE(before) == Py_TYPE(part) && (before == part || same(before, part)))
        return before;
    *slot = Py_NewRef(part);
    Py_XDECREF(before);
    return nullptr;
}

static PyObject *shared(PyObject *part, int depth);

static PyObject *shared_dict(PyObject *dict, int depth)
{
    PyObject *key, *value;
    Py_ssize_t at = 0;
    uint64_t hash = 0;
    int is_new = 0;
    while (PyDict_Next(dict, &at, &key, &value)) {
        PyObject *found = PyUnicode_CheckExact(key) ? shared(value, depth + 1) : nullptr;
        if (!found || (found != value && PyDict_SetItem(dict, key, found) < 0)) /* the keys stay as they are */
            is_new = 1;
        else
            hash = mixed(mixed(hash, (uint64_t)PyObject_Hash(key)), (uintptr_t)found);
    }
    return is_new ? nullptr : known(dict, hash, same_dict);
}

static PyObject *shared_list(PyObject *list, int depth)
{
    uint64_t hash = 0;
    int is_new = 0;
    for (Py_ssize_t at = 0; at < PyList_Size(list); at++) {
        PyObject *found = shared(PyList_GetItem(list, at), depth + 1);
        if (!found || PyList_SetItem(list, at, Py_NewRef(found)) < 0)
            is_new = 1;
        else
            hash = mixed(hash, (uintptr_t)found);
    }
    return is_new ? nullptr : known(list, hash, same_list);
}

/* Return a borrowed part that can stand for this one, or nullptr if none is known. */
static PyObject *shared(PyObject *part, int depth)
{
    if (part == Py_None || PyBool_Check(part))
        return part;
    if (PyLong_CheckExact(part) || (PyUnicode_CheckExact(part) && PyUnicode_GetLength(part) <= MAX_TEXT_CHARS))
        return known(part, (uint64_t)PyObject_Hash(part), same_scalar);
    if (depth > MAX_DEPTH)
        return nullptr;
    if (PyDict_CheckExact(part))
        return shared_dict(part, depth);
    return PyList_CheckExact(part) ? shared_list(part, depth) : nullptr;
}

PyObject *share(PyObject *module, PyObject *value)
{
    (void)module;
    PyObject *found = shared(value, 0);
    return PyErr_Occurred() ? nullptr : Py_NewRef(found ? found : value);
}

/* Drop the parts that only the table still has. Dropping a container can make its children such parts. */
PyObject *forget_unused(PyObject *module, PyObject *unused)
{
    (void)module, (void)unused;
    for (int has_dropped = 1; has_dropped;) {
        has_dropped = 0;
        for (int at = 0; at < SLOTS; at++)
            if (table[at] && Py_REFCNT(table[at]) == 1) {
                Py_CLEAR(table[at]);
                has_dropped = 1;
            }
    }
    Py_RETURN_NONE;
}
