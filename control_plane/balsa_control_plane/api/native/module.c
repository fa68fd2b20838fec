/* The module; __init__.py says what it is for. */
#include "walk.h"

static PyMethodDef functions[] = {
    {"encode_message", encode_message, METH_VARARGS, "Do what protobuf_wire.encode does."},
    {"encode_json", encode_json, METH_VARARGS, "Do what protobuf_wire.encode does with the value of a JSON text."},
    {"decode_message", decode_message, METH_VARARGS, "Do what protobuf_wire.decode does."},
    {"normalize", normalize, METH_VARARGS, "Do what decode.decode does."},
    {"created_fields", created_fields, METH_VARARGS, "Do what trees.created does."},
    {"element_key", element_key, METH_VARARGS, "Do what fields.element_key does."},
    {"flatten", flatten, METH_VARARGS, "Do what fields.flatten does."},
    {"paths_of", paths_of, METH_O, "Do what fields.from_fields_v1 does."},
    {"tree_of", tree_of, METH_O, "Do what fields.to_fields_v1 does, but leave the keys in any order."},
    {"in_order", in_order, METH_VARARGS, "Do what field_order.in_order does."},
    {"copy", copy, METH_O, "Do what copying.copied does."},
    {"lacks_type", lacks_type, METH_VARARGS, "Tell whether certainly no part of a value is of this type."},
    {"has_every_key", has_every_key, METH_VARARGS, "Tell whether a value certainly has as many keys as its JSON."},
    {"share", share, METH_O, "Replace the parts of a value by equal ones that were seen before."},
    {"forget_unused", forget_unused, METH_NOARGS, "Free the parts that `share` alone still holds."},
    {"request_fields", request_fields, METH_O, "Return the fields of what message.read_request returns."},
    {"response_fields", response_fields, METH_O, "Return the fields of what message.read_response returns for a GET."},
    {"whole_request", whole_request, METH_VARARGS, "Read one complete request, and rewrite it for a Shortcut."},
    {"whole_response", whole_response, METH_VARARGS, "Return what an Exchange forwards of one complete response."},
    {nullptr, nullptr, 0, nullptr},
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
