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

/* A field's plan, with its numbers unpacked. */
typedef struct {
    PyObject *plan;
    long number, kind, shape;
} Field;

/* The field that was last found for each hash of a message and a name. Making a str of each name would take longer
 * than all the rest. */
static struct {
    PyObject *by_name;
    const char *name;
    Py_ssize_t size;
    Field field;
} found[SLOTS];

static int put_object(Walk *walk, PyObject *plan, const Level *outer, Span *text, int depth);

static inline int take(Span *text, const char *word)
{
    size_t size = strlen(word);
    if ((size_t)(text->end - text->at) < size || memcmp(text->at, word, size))
        return 0;
    text->at += size;
    return 1;
}

/* Move past the closing quote of a string that has begun. Tell whether it has escapes, or return -1. */
static inline int skip_string(Span *text)
{
    int has_escapes = 0;
    for (const char *at = text->at; at < text->end; at++) {
        if (*at == '"') {
            text->at = at + 1;
            return has_escapes;
        }
        if (*at == '\\') {
            has_escapes = 1;
            at += at + 1 < text->end;
        }
    }
    return -1;
}

/* Move to the comma or the bracket after a value. */
static int skip_value(Span *text)
{
    Span rest = *text;
    for (size_t open = 0; rest.at < rest.end;) {
        char each = *rest.at++;
        int closes = each == '}' || each == ']';
        if (!open && (closes || each == ',')) {
            text->at = rest.at - 1;
            return 0;
        }
        if (each == '"' && skip_string(&rest) < 0)
            return -1;
        open += (each == '{' || each == '[') - closes;
    }
    return -1;
}

/* Take a string without escapes. If there is none, the text stays as it is. */
static inline int take_plain(Span *text, Span *content)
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

/* Return the field of a name. It has no plan if the message has no such field, or if an exception is set. */
static Field field_of(PyObject *by_name, Span name)
{
    Py_ssize_t size = name.end - name.at;
    size_t hash = (uintptr_t)by_name >> 4;
    if (size)
        hash += size * 31 + (uint8_t)name.at[0] * 127 + (uint8_t)name.at[size / 2] * 523 + (uint8_t)name.end[-1] * 1031;
    size_t slot = hash % SLOTS;
    if (found[slot].by_name == by_name && found[slot].size == size && !memcmp(found[slot].name, name.at, size))
        return found[slot].field;
    PyObject *key = PyUnicode_DecodeUTF8(name.at, size, "replace");
    PyObject *plan = key ? PyDict_GetItem(by_name, key) : nullptr;
    const char *spelled = plan ? PyUnicode_AsUTF8AndSize(MEMBER(plan, NAME), &size) : nullptr;
    Py_XDECREF(key);
    if (!spelled)
        return (Field){nullptr, 0, 0, 0};
    Field field = {plan, number_of(plan, NUMBER), number_of(plan, KIND), number_of(plan, SHAPE)};
    PyObject *before = found[slot].by_name;
    found[slot].by_name = Py_NewRef(by_name); /* which keeps the field and its name alive */
    found[slot].name = spelled;
    found[slot].size = size;
    found[slot].field = field;
    Py_XDECREF(before);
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
    PyObject *value = nullptr;
    if (take_plain(text, &plain))
        value = PyUnicode_DecodeUTF8(plain.at, plain.end - plain.at, nullptr);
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

static int put_one(Walk *walk, long number, const Field *field, Span *text, int depth)
{
    Buffer *out = &walk->out;
    long kind = field->kind;
    Span plain;
    int64_t integer;
    if (kind == STRING && take_plain(text, &plain))
        return put_bytes(out, number, plain.at, plain.end - plain.at);
    if (kind == INTEGER && take_integer(text, &integer))
        return put_head(out, number, WIRE_VARINT, (uint64_t)integer);
    if (kind == BOOLEAN && ((integer = take(text, "true")) || take(text, "false")))
        return put_head(out, number, WIRE_VARINT, integer);
    if (kind == SPECIAL && MEMBER(MEMBER(field->plan, NESTED), HOLDS_JSON) == Py_True)
        return put_as_json(out, number, text);
    if (kind != MESSAGE)
        return put_parsed(walk, number, field->plan, text, depth);
    size_t start = open_nested(out, number);
    if (!start || put_object(walk, MEMBER(field->plan, NESTED), nullptr, text, depth + 1) < 0)
        return -1;
    return close_nested(out, start);
}

static int put_entry(Walk *walk, long number, const Field *field, Span *text, int depth)
{
    Span key;
    size_t start = open_nested(&walk->out, number);
    if (!start || !take_plain(text, &key) || !take(text, ":") ||
        put_bytes(&walk->out, ENTRY_KEY, key.at, key.end - key.at) < 0 ||
        put_one(walk, ENTRY_VALUE, field, text, depth) < 0)
        return -1;
    return close_nested(&walk->out, start);
}

static int put_field(Walk *walk, const Field *field, Span *text, int depth)
{
    long number = field->number, shape = field->shape;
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
    Field field = field_of(level->by_name, name);
    for (const Level *outer = level->outer; field.plan && outer; outer = outer->outer)
        if (field_of(outer->by_name, name).plan)
            field.plan = nullptr;
    if (field.plan)
        return put_field(walk, &field, text, depth);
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
    for (Py_ssize_t at = 0, count = PyList_Size(inlined); at < count; at++)
        if (put_inlined(walk, PyList_GetItem(inlined, at), &level, whole, depth) < 0)
            return -1;
    return 0;
}

PyObject *encode_json(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *plan, *json;
    Walk walk = {{nullptr, 0, 0}, nullptr};
    if (!PyArg_ParseTuple(args, "O!SO", &PyTuple_Type, &plan, &json, &walk.parse))
        return nullptr;
    Span text = {PyBytes_AsString(json), PyBytes_AsString(json) + PyBytes_Size(json)};
    int is_whole = put_object(&walk, plan, nullptr, &text, 0) == 0 && text.at == text.end;
    PyObject *made = is_whole ? PyBytes_FromStringAndSize(walk.out.data, walk.out.size) : nullptr;
    PyMem_Free(walk.out.data);
    return finished(made);
}
