/* What the files of the extension share.
 *
 * A walk returns a new reference, or nullptr (an int: 0, or -1). nullptr with an exception set is that exception.
 * nullptr without one means that the input is unusual and left to Python.
 */
#pragma once

/* One binary serves every Python. From the limited API 3.12 on, each Py_INCREF would be a function call. */
#define Py_LIMITED_API 0x030B0000
#include <Python.h>
#include <stdint.h>
#include <string.h>

#define MAX_DEPTH 64 /* below Python's limits, so that it is Python that refuses */

PyObject *encode_message(PyObject *module, PyObject *args);
PyObject *encode_json(PyObject *module, PyObject *args);
PyObject *decode_message(PyObject *module, PyObject *args);
PyObject *normalize(PyObject *module, PyObject *args);
PyObject *created_fields(PyObject *module, PyObject *args);
PyObject *element_key(PyObject *module, PyObject *args);
PyObject *flatten(PyObject *module, PyObject *args);
PyObject *paths_of(PyObject *module, PyObject *tree);
PyObject *tree_of(PyObject *module, PyObject *paths);
PyObject *in_order(PyObject *module, PyObject *args);
PyObject *copy(PyObject *module, PyObject *value);
PyObject *lacks_type(PyObject *module, PyObject *args);
PyObject *has_every_key(PyObject *module, PyObject *args);
PyObject *share(PyObject *module, PyObject *value);
PyObject *forget_unused(PyObject *module, PyObject *unused);
PyObject *request_fields(PyObject *module, PyObject *head);
PyObject *response_fields(PyObject *module, PyObject *head);
PyObject *whole_request(PyObject *module, PyObject *args);
PyObject *whole_response(PyObject *module, PyObject *args);
int intern_node_names(void);
int is_base64(const char *text, Py_ssize_t size);

/* Turn the result of a walk into that of a Python function. */
static inline PyObject *finished(PyObject *result)
{
    return result || PyErr_Occurred() ? result : Py_NewRef(Py_NotImplemented);
}

/* Drop an exception that Python will raise in its own words. */
static inline void *unusual(void)
{
    PyErr_Clear();
    return nullptr;
}

/* Set a key, and give up the reference to the value, which may be the nullptr of a failed walk. */
static inline int set_new(PyObject *dict, PyObject *key, PyObject *value)
{
    int status = value ? PyDict_SetItem(dict, key, value) : -1;
    Py_XDECREF(value);
    return status;
}

/* Return what was made, or release it if it could not be filled. */
static inline PyObject *if_filled(PyObject *made, int status)
{
    if (status < 0)
        Py_CLEAR(made);
    return made;
}
