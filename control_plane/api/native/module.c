/* The module; __init__.py says what it is for. */
#include "walk.h"

static PyMethodDef functions[] = {
    {"encode_message", encode_message, METH_VARARGS, "Do what protobuf_wire.encode does."},
    {"encode_json", encode_json, METH_VARARGS, "Do what protobuf_wire.encode does with the value of a JSON text."},
    {"decode_message", decode_message, METH_VARARGS, "Do what protobuf_wire.decode does."},
    {"normalize", normalize, METH_VARARGS, "Do what decode.decode does."},
    {"created_fields", created_fields, METH_VARARGS, "Do what trees.created does."},
    {"share", share, METH_O, "Replace the parts of a value by equal ones that were seen before."},
    {"forget_unused", forget_unused, METH_NOARGS, "Free the parts that `share` alone still holds."},
    {NULL, NULL, 0, NULL},
};

static struct PyModuleDef definition = {PyModuleDef_HEAD_INIT, .m_name = "_walk", .m_methods = functions};

PyMODINIT_FUNC PyInit__walk(void)
{
    PyObject *module = PyModule_Create(&definition);
    if (!module || intern_node_names() < 0)
        return if_filled(module, -1);
    PyObject *crc = PyLong_FromUnsignedLong(SOURCES_CRC);
    int status = PyModule_AddObjectRef(module, "SOURCES_CRC", crc);
    Py_XDECREF(crc);
    return if_filled(module, status);
}
