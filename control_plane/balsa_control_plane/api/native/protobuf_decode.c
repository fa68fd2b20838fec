/* From a protobuf message to a JSON value, as protobuf_wire.decode does it.
 *
 * The bytes are a client's. Only `read_varint` and `read_token` move through them, and both stop at the end.
 */
#include "plan.h"

typedef struct {
    const uint8_t *at, *end;
} Span;

/* One field on the wire. `value` is a varint's, or the length of `content`. */
typedef struct {
    uint64_t number, value;
    int wire;
    Span content;
} Token;

static PyObject *message_of(PyObject *plan, Span data, int depth);

static int read_varint(Span *data, uint64_t *number)
{
    *number = 0;
    for (int shift = 0; shift < 64 && data->at < data->end; shift += 7) {
        uint8_t byte = *data->at++;
        *number |= (uint64_t)(byte & 0x7F) << shift;
        if (byte < 0x80)
            return 0;
    }
    return -1;
}

static int read_token(Span *data, Token *token)
{
    uint64_t tag;
    if (read_varint(data, &tag) < 0 || read_varint(data, &token->value) < 0)
        return -1;
    token->number = tag >> 3;
    token->wire = tag & 7;
    token->content = (Span){data->at, data->at};
    if (token->wire == WIRE_VARINT)
        return 0;
    if (token->wire != WIRE_BYTES || token->value > (uint64_t)(data->end - data->at))
        return -1;
    token->content.end = data->at += token->value;
    return 0;
}

static PyObject *string_of(const Token *token)
{
    PyObject *text = PyUnicode_DecodeUTF8((const char *)token->content.at, token->value, nullptr);
    return text ? text : unusual();
}

static PyObject *value_of(PyObject *field, const Token *token, int depth)
{
    long kind = number_of(field, KIND);
    if (token->wire != (kind == INTEGER || kind == BOOLEAN ? WIRE_VARINT : WIRE_BYTES))
        return nullptr;
    switch (kind) {
    case STRING:
        return string_of(token);
    case INTEGER:
        return PyLong_FromLongLong((long long)token->value);
    case BOOLEAN:
        return PyBool_FromLong(token->value != 0);
    case MESSAGE:
        return message_of(MEMBER(field, NESTED), token->content, depth + 1);
    case SCALAR:
    case SPECIAL:
        return PyObject_CallFunction(
            MEMBER(MEMBER(field, NESTED), DECODER), "y#", token->content.at, (Py_ssize_t)token->value);
    }
    return nullptr;
}

/* Return the list or dict under a name, borrowed; it is made if it is not there. */
static PyObject *container(PyObject *out, PyObject *name, int is_map)
{
    PyObject *found = PyDict_GetItem(out, name);
    if (found)
        return (is_map ? PyDict_CheckExact(found) : PyList_CheckExact(found)) ? found : nullptr;
    found = is_map ? PyDict_New() : PyList_New(0);
    return set_new(out, name, found) < 0 ? nullptr : found;
}

/* Take an entry of a map as Go writes it: a key, a value, and nothing else. */
static int take_entry(PyObject *out, PyObject *field, const Token *token, int depth)
{
    Span data = token->content;
    Token first, second;
    if (read_token(&data, &first) < 0 || read_token(&data, &second) < 0 || data.at != data.end ||
        first.number != ENTRY_KEY || first.wire != WIRE_BYTES || second.number != ENTRY_VALUE)
        return -1;
    PyObject *map = container(out, MEMBER(field, NAME), 1);
    PyObject *key = map ? string_of(&first) : nullptr;
    PyObject *value = key ? value_of(field, &second, depth) : nullptr;
    int status = value && value != Py_None ? PyDict_SetItem(map, key, value) : -1;
    Py_XDECREF(key);
    Py_XDECREF(value);
    return status;
}

static int take_single(PyObject *out, PyObject *field, PyObject *value)
{
    long kind = number_of(field, KIND);
    int is_message = kind == MESSAGE || kind == SPECIAL;
    if (is_message && PyDict_GetItem(out, MEMBER(field, NAME)))
        return -1; /* it is sent in parts */
    int is_empty = is_message ? PyList_CheckExact(value) && !PyList_Size(value) : PyObject_Not(value);
    if (value == Py_None || (is_empty && MEMBER(field, DROP_EMPTY) == Py_True))
        return 0;
    return PyDict_SetItem(out, MEMBER(field, NAME), value);
}

static int take(PyObject *out, PyObject *field, const Token *token, int depth)
{
    long shape = number_of(field, SHAPE);
    if (shape == MAP)
        return take_entry(out, field, token, depth);
    PyObject *value = value_of(field, token, depth);
    if (!value)
        return -1;
    int status;
    if (shape == SINGLE) {
        status = take_single(out, field, value);
    } else if (shape == INLINE) {
        status = PyDict_CheckExact(value) ? PyDict_Update(out, value) : -1;
    } else {
        PyObject *items = container(out, MEMBER(field, NAME), 0);
        status = items ? PyList_Append(items, value) : -1;
    }
    Py_DECREF(value);
    return status;
}

static int take_all(PyObject *out, PyObject *by_number, Span data, int depth)
{
    uint64_t known = PyList_Size(by_number);
    while (data.at < data.end) {
        Token token;
        if (read_token(&data, &token) < 0)
            return -1;
        PyObject *field = token.number < known ? PyList_GetItem(by_number, token.number) : Py_None;
        if (field != Py_None && take(out, field, &token, depth) < 0)
            return -1;
    }
    return 0;
}

static PyObject *message_of(PyObject *plan, Span data, int depth)
{
    PyObject *out = depth <= MAX_DEPTH ? PyDict_New() : nullptr;
    return out ? if_filled(out, take_all(out, MEMBER(plan, BY_NUMBER), data, depth)) : nullptr;
}

PyObject *decode_message(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *plan, *data;
    if (!PyArg_ParseTuple(args, "O!S", &PyTuple_Type, &plan, &data))
        return nullptr;
    const uint8_t *start = (const uint8_t *)PyBytes_AsString(data);
    return finished(message_of(plan, (Span){start, start + PyBytes_Size(data)}, 0));
}
