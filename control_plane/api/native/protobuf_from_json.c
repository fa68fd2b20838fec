/* From an object's compact JSON to a protobuf message, with the result that protobuf_encode.c has for the parsed text.
 *
 * Text with escapes, and values whose message is made by Python, are parsed by Python and handed to that file. Only
 * `take` and `skip_*` move through the text, and all stop at its end.
 */
#include "buffer.h"

#define MAX_DIGITS 18 /* of a number that cannot overflow */
#define RAW_FIELD 1   /* of FieldsV1 */
#define SLOTS 2048

typedef struct {
    const char *at, *end;
} Span;

typedef struct {
    Buffer out;
    PyObject *parse;
} Walk;

/* A message whose fields lie in one JSON object with those of the messages that embed it. */
typedef struct Level {
    PyObject *by_name;
    const struct Level *outer;
} Level;

/* The field that was last found for each hash of a message and a name. Making a str of each name would take longer
 * than all the rest. */
static struct {
    PyObject *by_name, *field;
} found[SLOTS];

static int put_object(Walk *walk, PyObject *plan, const Level *outer, Span *text, int depth);

static int take(Span *text, const char *word)
{
    size_t size = strlen(word);
    if ((size_t)(text->end - text->at) < size || memcmp(text->at, word, size))
        return 0;
    text->at += size;
    return 1;
}

/* Move past the closing quote of a string that has begun. Tell whether it has escapes, or return -1. */
static int skip_string(Span *text)
{
    int has_escapes = 0;
    while (text->at < text->end) {
        char each = *text->at++;
        if (each == '"')
            return has_escapes;
        if (each == '\\' && text->at < text->end) {
            has_escapes = 1;
            text->at++;
        }
    }
    return -1;
}

/* Move to the comma or the bracket after a value. */
static int skip_value(Span *text)
{
    for (size_t open = 0; text->at < text->end;) {
        char each = *text->at;
        int closes = each == '}' || each == ']';
        if (!open && (closes || each == ','))
            return 0;
        text->at++;
        if (each == '"' && skip_string(text) < 0)
            return -1;
        open += (each == '{' || each == '[') - closes;
    }
    return -1;
}

/* Take a string without escapes. If there is none, the text stays as it is. */
static int take_plain(Span *text, Span *content)
{
    Span rest = *text;
    if (!take(&rest, "\""))
        return 0;
    content->at = rest.at;
    if (skip_string(&rest) != 0)
        return 0;
    content->end = rest.at - 1;
    *text = rest;
    return 1;
}

static int take_integer(Span *text, int64_t *number)
{
    Span rest = *text;
    int is_negative = take(&rest, "-"), digits = 0;
    for (*number = 0; digits < MAX_DIGITS && rest.at < rest.end && *rest.at >= '0' && *rest.at <= '9'; digits++)
        *number = *number * 10 + (*rest.at++ - '0');
    if (!digits || rest.at == rest.end || (*rest.at != ',' && *rest.at != '}' && *rest.at != ']'))
        return 0;
    *number = is_negative ? -*number : *number;
    *text = rest;
    return 1;
}

/* Return the borrowed field of a name. NULL without an exception means that the message has none. */
static PyObject *field_of(PyObject *by_name, Span name)
{
    Py_ssize_t size = name.end - name.at, known_size;
    size_t hash = (uintptr_t)by_name >> 4;
    for (const char *each = name.at; each < name.end; each++)
        hash = hash * 31 + (uint8_t)*each;
    size_t slot = hash % SLOTS;
    if (found[slot].by_name == by_name) {
        const char *known = PyUnicode_AsUTF8AndSize(MEMBER(found[slot].field, NAME), &known_size);
        if (known && known_size == size && !memcmp(known, name.at, size))
            return found[slot].field;
    }
    PyObject *key = PyUnicode_DecodeUTF8(name.at, size, "replace");
    PyObject *field = key ? PyDict_GetItem(by_name, key) : NULL;
    Py_XDECREF(key);
    if (field) {
        PyObject *before = found[slot].by_name;
        found[slot].by_name = Py_NewRef(by_name); /* which keeps the field alive, and the address taken */
        found[slot].field = field;
        Py_XDECREF(before);
    }
    return field;
}

/* Begin a message within this one. Return where its content starts, or 0. */
static size_t open_nested(Buffer *out, long number)
{
    return put_head(out, number, WIRE_BYTES, 0) < 0 ? 0 : out->size;
}

static int put_parsed(Walk *walk, long number, PyObject *field, Span *text, int depth)
{
    Span plain;
    const char *start = text->at;
    PyObject *value = NULL;
    if (take_plain(text, &plain))
        value = PyUnicode_DecodeUTF8(plain.at, plain.end - plain.at, NULL);
    else if (skip_value(text) == 0)
        value = PyObject_CallFunction(walk->parse, "y#", start, (Py_ssize_t)(text->at - start));
    if (!value) {
        unusual();
        return -1;
    }
    int status = put_value(&walk->out, number, field, value, depth);
    Py_DECREF(value);
    return status;
}

static int put_as_json(Buffer *out, long number, Span *text)
{
    const char *from = text->at;
    size_t start = open_nested(out, number);
    if (!start || skip_value(text) < 0 || put_bytes(out, RAW_FIELD, from, text->at - from) < 0)
        return -1;
    return close_nested(out, start);
}

static int put_one(Walk *walk, long number, PyObject *field, Span *text, int depth)
{
    Buffer *out = &walk->out;
    long kind = number_of(field, KIND);
    Span plain;
    int64_t integer;
    if (kind == STRING && take_plain(text, &plain))
        return put_bytes(out, number, plain.at, plain.end - plain.at);
    if (kind == INTEGER && take_integer(text, &integer))
        return put_head(out, number, WIRE_VARINT, (uint64_t)integer);
    if (kind == BOOLEAN && ((integer = take(text, "true")) || take(text, "false")))
        return put_head(out, number, WIRE_VARINT, integer);
    if (kind == SPECIAL && MEMBER(MEMBER(field, NESTED), HOLDS_JSON) == Py_True)
        return put_as_json(out, number, text);
    if (kind != MESSAGE)
        return put_parsed(walk, number, field, text, depth);
    size_t start = open_nested(out, number);
    return !start || put_object(walk, MEMBER(field, NESTED), NULL, text, depth + 1) < 0 ? -1 : close_nested(out, start);
}

static int put_entry(Walk *walk, long number, PyObject *field, Span *text, int depth)
{
    Span key;
    size_t start = open_nested(&walk->out, number);
    if (!start || !take_plain(text, &key) || !take(text, ":") ||
        put_bytes(&walk->out, ENTRY_KEY, key.at, key.end - key.at) < 0 ||
        put_one(walk, ENTRY_VALUE, field, text, depth) < 0)
        return -1;
    return close_nested(&walk->out, start);
}

static int put_field(Walk *walk, PyObject *field, Span *text, int depth)
{
    long number = number_of(field, NUMBER), shape = number_of(field, SHAPE);
    if (shape != MAP && shape != REPEATED)
        return put_one(walk, number, field, text, depth);
    const char *closing = shape == MAP ? "}" : "]";
    if (!take(text, shape == MAP ? "{" : "["))
        return -1;
    if (take(text, closing))
        return 0;
    do
        if ((shape == MAP ? put_entry : put_one)(walk, number, field, text, depth) < 0)
            return -1;
    while (take(text, ","));
    return take(text, closing) ? 0 : -1;
}

static int put_member(Walk *walk, const Level *level, Span *text, int depth)
{
    Span name;
    if (!take_plain(text, &name) || !take(text, ":"))
        return -1;
    if (take(text, "null"))
        return 0;
    PyObject *field = field_of(level->by_name, name);
    for (const Level *outer = level->outer; field && outer; outer = outer->outer)
        if (field_of(outer->by_name, name))
            field = NULL;
    if (field)
        return put_field(walk, field, text, depth);
    return PyErr_Occurred() ? -1 : skip_value(text);
}

/* Go through the object again for a struct that Go embeds, and append that unless it is empty. */
static int put_inlined(Walk *walk, PyObject *field, const Level *outer, Span text, int depth)
{
    size_t before = walk->out.size;
    size_t start = number_of(field, KIND) == MESSAGE ? open_nested(&walk->out, number_of(field, NUMBER)) : 0;
    if (!start || put_object(walk, MEMBER(field, NESTED), outer, &text, depth + 1) < 0)
        return -1;
    if (walk->out.size > start)
        return close_nested(&walk->out, start);
    walk->out.size = before;
    return 0;
}

static int put_object(Walk *walk, PyObject *plan, const Level *outer, Span *text, int depth)
{
    const Span whole = *text;
    const Level level = {MEMBER(plan, BY_NAME), outer};
    if (depth > MAX_DEPTH || !take(text, "{"))
        return -1;
    if (!take(text, "}")) {
        do
            if (put_member(walk, &level, text, depth) < 0)
                return -1;
        while (take(text, ","));
        if (!take(text, "}"))
            return -1;
    }
    PyObject *inlined = MEMBER(plan, INLINED);
    for (Py_ssize_t at = 0; at < PyList_Size(inlined); at++)
        if (put_inlined(walk, PyList_GetItem(inlined, at), &level, whole, depth) < 0)
            return -1;
    return 0;
}

PyObject *encode_json(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *plan, *json;
    Walk walk = {{NULL, 0, 0}, NULL};
    if (!PyArg_ParseTuple(args, "O!SO", &PyTuple_Type, &plan, &json, &walk.parse))
        return NULL;
    Span text = {PyBytes_AsString(json), PyBytes_AsString(json) + PyBytes_Size(json)};
    int is_whole = put_object(&walk, plan, NULL, &text, 0) == 0 && text.at == text.end;
    PyObject *made = is_whole ? PyBytes_FromStringAndSize(walk.out.data, walk.out.size) : NULL;
    PyMem_Free(walk.out.data);
    return finished(made);
}
