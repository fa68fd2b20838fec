/* The head of an HTTP/1.1 message as the ingress forwards it. Only the plainest syntax is usual here:
 * whatever two readers could understand differently is left to Python and llhttp.
 */
#pragma once
#include "walk.h"

#define CHUNKED (-1) /* as in http_syntax.py */
#define NO_LENGTH (-2)
#define MAX_LENGTH_DIGITS 18 /* so many fit a long long */
#define MAX_HOST_BYTES 255
#define MAX_PORT_DIGITS 5

typedef struct {
    const char *start;
    Py_ssize_t size;
} Span;

/* What the headers that are not forwarded say. A span has no start if its header is missing. */
typedef struct {
    Span host, connection, said_length;
    long long length; /* or CHUNKED, or NO_LENGTH */
} Fields;

typedef enum { UNUSUAL, FORWARDED, TAKEN_OUT } Fate;

static inline int is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static inline char lowered(char c)
{
    return c >= 'A' && c <= 'Z' ? (char)(c | 0x20) : c;
}

static inline int is_alphanumeric(char c)
{
    return is_digit(c) || (lowered(c) >= 'a' && lowered(c) <= 'z');
}

static inline int is_token(char c)
{
    /* A bit for each ASCII character: letters, digits and !#$%&'*+-.^_`|~ */
    static const uint64_t bits[4] = {0x03ff6cfa00000000, 0x57ffffffc7fffffe};
    return bits[(unsigned char)c / 64] >> (unsigned char)c % 64 & 1;
}

static inline int is_visible(char c)
{
    return (unsigned char)c > ' ' && c != 0x7f;
}

static inline int begins_with(const char *at, const char *end, const char *text)
{
    return (size_t)(end - at) >= strlen(text) && !memcmp(at, text, strlen(text));
}

/* Compare with a word in lower case, whatever the case of the span. */
static inline int is_word(Span span, const char *word)
{
    if ((size_t)span.size != strlen(word))
        return 0;
    for (Py_ssize_t i = 0; i < span.size; i++)
        if (lowered(span.start[i]) != word[i])
            return 0;
    return 1;
}

static inline Fate note_length(Fields *fields, Span value)
{
    if (fields->length != NO_LENGTH || !value.size || value.size > MAX_LENGTH_DIGITS)
        return UNUSUAL;
    fields->said_length = value;
    fields->length = 0;
    for (Py_ssize_t i = 0; i < value.size; i++) {
        if (!is_digit(value.start[i]))
            return UNUSUAL;
        fields->length = 10 * fields->length + (value.start[i] - '0');
    }
    return TAKEN_OUT;
}

static inline Fate note_encoding(Fields *fields, Span value)
{
    if (fields->length != NO_LENGTH || !is_word(value, "chunked"))
        return UNUSUAL;
    fields->length = CHUNKED;
    return TAKEN_OUT;
}

static inline Fate note_once(Span *field, Span value)
{
    if (field->start)
        return UNUSUAL;
    *field = value;
    return TAKEN_OUT;
}

static inline Fate note_header(Fields *fields, Span name, Span value, int is_request)
{
    if (is_word(name, "content-length"))
        return note_length(fields, value);
    if (is_word(name, "transfer-encoding"))
        return note_encoding(fields, value);
    if (is_word(name, "connection")) {
        int names_no_header = is_word(value, "keep-alive") || is_word(value, "close");
        return names_no_header ? note_once(&fields->connection, value) : UNUSUAL;
    }
    if (is_word(name, "upgrade") || is_word(name, "proxy-connection"))
        return UNUSUAL;
    if (is_word(name, "keep-alive"))
        return TAKEN_OUT;
    if (!is_request)
        return FORWARDED;
    if (is_word(name, "host"))
        return note_once(&fields->host, value);
    if (is_word(name, "te") || is_word(name, "http2-settings"))
        return UNUSUAL;
    int is_about_client = is_word(name, "forwarded") || is_word(name, "x-real-ip") ||
                          is_word(name, "x-forwarded-for") || is_word(name, "x-forwarded-host") ||
                          is_word(name, "x-forwarded-port") || is_word(name, "x-forwarded-proto");
    return is_about_client ? TAKEN_OUT : FORWARDED;
}

/* Read a CRLF and the header line after it, which `line` is set to. A value keeps the blanks at its end, so they make
 * the headers that are interpreted here unusual.
 */
static inline Fate next_line(const char **position, const char *end, Span *line, Fields *fields, int is_request)
{
    if (!begins_with(*position, end, "\r\n"))
        return UNUSUAL;
    const char *start = *position + 2, *at = start;
    while (at < end && is_token(*at))
        at++;
    if (at == start || at == end || *at != ':')
        return UNUSUAL;
    Span name = {start, at++ - start};
    while (at < end && *at == ' ')
        at++;
    const char *value = at;
    while (at < end && (((unsigned char)*at >= ' ' && *at != 0x7f) || *at == '\t'))
        at++;
    *position = at;
    *line = (Span){start, at - start};
    return note_header(fields, name, (Span){value, at - value}, is_request);
}

/* Write the name in an authority in lower case and without the port, and return its size, or 0. */
static inline Py_ssize_t host_of(Span authority, char host[MAX_HOST_BYTES])
{
    if (!authority.start || authority.size > MAX_HOST_BYTES)
        return 0;
    Py_ssize_t size = 0;
    for (; size < authority.size && authority.start[size] != ':'; size++) {
        char c = host[size] = lowered(authority.start[size]);
        if (!is_alphanumeric(c) && c != '.' && c != '-')
            return 0;
    }
    for (Py_ssize_t i = size + 1; i < authority.size; i++)
        if (!is_digit(authority.start[i]) || i > size + MAX_PORT_DIGITS)
            return 0;
    return size;
}

/* Read a request line, and return the minor version of HTTP, or -1. */
static inline int request_line(const char **position, const char *end, Span *method, Span *target)
{
    const char *start = *position, *at = start;
    while (at < end && is_token(*at))
        at++;
    if (at == start || !begins_with(at, end, " /"))
        return -1;
    *method = (Span){start, at - start};
    start = ++at;
    while (at < end && is_visible(*at))
        at++;
    *target = (Span){start, at - start};
    int minor = begins_with(at, end, " HTTP/1.1");
    if (!minor && !begins_with(at, end, " HTTP/1.0"))
        return -1;
    *position = at + strlen(" HTTP/1.1");
    return minor;
}

/* Tell whether a client with these headers may wait for 100 Continue. */
static inline int may_wait(const char *at, const char *end)
{
    return memmem(at, end - at, "100-continue", strlen("100-continue")) != nullptr;
}

/* Read the status line of a final response, and return the status, or 0. */
static inline int status_of(const char **position, const char *end)
{
    const char *at = *position;
    if (end - at < (Py_ssize_t)strlen("HTTP/1.1 200 ") || !begins_with(at, end, "HTTP/1.1 "))
        return 0;
    at += strlen("HTTP/1.1 ");
    if (at[0] < '2' || at[0] > '5' || !is_digit(at[1]) || !is_digit(at[2]) || at[3] != ' ')
        return 0;
    int status = 100 * (at[0] - '0') + 10 * (at[1] - '0') + (at[2] - '0');
    at += strlen("200 ");
    if (begins_with(at, end, " "))
        return 0;
    while (at < end && (is_visible(*at) || *at == ' '))
        at++;
    *position = at;
    return status;
}

static inline long long body_length(int status, const Fields *fields)
{
    return status == 204 || status == 304 ? 0 : fields->length;
}
