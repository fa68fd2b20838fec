/* A protobuf message that is being written. */
#pragma once
#include "plan.h"

#define MAX_VARINT_BYTES 10

typedef struct {
    char *data;
    size_t size, capacity;
} Buffer;

static inline int reserve(Buffer *out, size_t more)
{
    if (more <= out->capacity - out->size)
        return 0;
    size_t capacity = 2 * (out->size + more) + 4096;
    char *data = PyMem_Realloc(out->data, capacity);
    if (!data) {
        PyErr_NoMemory();
        return -1;
    }
    out->data = data;
    out->capacity = capacity;
    return 0;
}

static inline size_t write_varint(char *to, uint64_t number)
{
    size_t size = 0;
    for (; number >= 0x80; number >>= 7)
        to[size++] = (char)(number | 0x80);
    to[size++] = (char)number;
    return size;
}

/* Append a tag and a varint, which is a value or a length. */
static inline int put_head(Buffer *out, long number, int wire, uint64_t value)
{
    if (reserve(out, 2 * MAX_VARINT_BYTES) < 0)
        return -1;
    out->size += write_varint(out->data + out->size, (uint64_t)number << 3 | wire);
    out->size += write_varint(out->data + out->size, value);
    return 0;
}

static inline int put_bytes(Buffer *out, long number, const char *data, size_t size)
{
    if (put_head(out, number, WIRE_BYTES, size) < 0 || reserve(out, size) < 0)
        return -1;
    memcpy(out->data + out->size, data, size);
    out->size += size;
    return 0;
}

/* Fill in the length of what was appended since `start`. One byte before it was left for that. */
static inline int close_nested(Buffer *out, size_t start)
{
    char length[MAX_VARINT_BYTES];
    size_t size = out->size - start, width = write_varint(length, size);
    if (width > 1) {
        if (reserve(out, width) < 0)
            return -1;
        memmove(out->data + start + width - 1, out->data + start, size);
        out->size += width - 1;
    }
    memcpy(out->data + start - 1, length, width);
    return 0;
}

/* Append one value of a field: a string, a message, an item of a list. */
int put_value(Buffer *out, long number, PyObject *field, PyObject *value, int depth);
