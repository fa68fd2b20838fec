/* A message type as the tuples of protobuf_plan.py describe it. They are trusted; the data is not. */
#pragma once
#include "walk.h"

enum { BY_NAME, BY_NUMBER, INLINED };                     /* the members of a message's plan */
enum { NAME, NUMBER, KIND, SHAPE, DROP_EMPTY, NESTED };   /* the members of a field's */
enum { STRING, INTEGER, BOOLEAN, MESSAGE, SCALAR, SPECIAL, UNSUPPORTED };
enum { SINGLE, REPEATED, MAP, INLINE };
enum { ENCODER, DECODER, HOLDS_JSON }; /* what NESTED holds for SCALAR and SPECIAL; only SPECIAL has the last */
enum { WIRE_VARINT = 0, WIRE_BYTES = 2 };
enum { ENTRY_KEY = 1, ENTRY_VALUE = 2 };

#define MEMBER PyTuple_GetItem

static inline long number_of(PyObject *field, int member)
{
    return PyLong_AsLong(MEMBER(field, member));
}
