/* Requests and responses that came whole in one read, as the ingress forwards them. The reference is what
 * balsa_node/ingress/router.py and balsa_node/ingress/proxy/exchange.py make of them.
 */
#include "http_head.h"

#include <stdio.h>

#define TEXT(literal) {literal, sizeof(literal) - 1}
#define COUNT(array) (sizeof(array) / sizeof(*(array)))
#define MAX_CHUNK_SIZE_DIGITS 7
#define MAX_ADDED_BYTES 1 /* the one header that is rewritten may have come without a space after its colon */

/* Tell whether this is exactly one chunked body, without extensions and trailers. */
static int is_whole_chunked(const char *at, const char *end)
{
    Py_ssize_t size;
    do {
        const char *start = at;
        for (size = 0; at < end && at - start < MAX_CHUNK_SIZE_DIGITS && is_alphanumeric(*at); at++) {
            if (lowered(*at) > 'f')
                return 0;
            size = 16 * size + (is_digit(*at) ? *at - '0' : lowered(*at) - 'a' + 10);
        }
        if (at == start || !begins_with(at, end, "\r\n") || size > end - at - 2)
            return 0;
        at += 2 + size;
        if (!begins_with(at, end, "\r\n"))
            return 0;
        at += 2;
    } while (size);
    return at == end;
}

static char *put(char *to, const char *text, Py_ssize_t size)
{
    return (char *)memcpy(to, text, size) + size;
}

static char *put_text(char *to, const char *text)
{
    return put(to, text, strlen(text));
}

/* Write the header lines that are forwarded, each after its CRLF, and return where the output ends, or nullptr. */
static char *put_lines(char *to, const char *at, const char *end, Fields *fields, int is_request)
{
    while (at < end) {
        Span line;
        Fate fate = next_line(&at, end, &line, fields, is_request);
        if (fate == UNUSUAL)
            return nullptr;
        if (fate == FORWARDED)
            to = put(put_text(to, "\r\n"), line.start, line.size);
    }
    return to;
}

/* Write the head of a response as it is forwarded, up to `head_end`, where its empty line begins. Return where the
 * output ends, or nullptr unless the response is usual and its body ends at `end`.
 */
static char *put_head_of_whole(char *to, const char *start, const char *head_end, const char *end)
{
    const char *at = start, *body = head_end + strlen("\r\n\r\n");
    int status = status_of(&at, head_end);
    if (!status)
        return nullptr;
    Fields fields = {.length = NO_LENGTH};
    to = put_lines(put(to, start, at - start), at, head_end, &fields, 0);
    if (!to)
        return nullptr;
    long long length = body_length(status, &fields);
    int is_whole = length == CHUNKED ? is_whole_chunked(body, end) : length == end - body;
    if (!is_whole || is_word(fields.connection, "close"))
        return nullptr;
    if (length == CHUNKED)
        to = put_text(to, "\r\nTransfer-Encoding: chunked");
    else if (fields.said_length.start && status != 204)
        to = put(put_text(to, "\r\nContent-Length: "), fields.said_length.start, fields.said_length.size);
    return to;
}

static PyObject *joined(const Span *parts, size_t count)
{
    Py_ssize_t size = 0;
    for (size_t i = 0; i < count; i++)
        size += parts[i].size;
    PyObject *whole = PyBytes_FromStringAndSize(nullptr, size);
    if (!whole)
        return nullptr;
    char *to = PyBytes_AsString(whole);
    for (size_t i = 0; i < count; i++)
        to = put(to, parts[i].start, parts[i].size);
    return whole;
}

PyObject *whole_response(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *data;
    Py_ssize_t max_head_bytes;
    if (!PyArg_ParseTuple(args, "Sn", &data, &max_head_bytes))
        return finished(unusual());
    const char *start = PyBytes_AsString(data), *end = start + PyBytes_Size(data);
    const char *head_end = memmem(start, end - start, "\r\n\r\n", 4);
    if (!head_end || head_end - start > max_head_bytes)
        return finished(nullptr);
    char *out = PyMem_Malloc(head_end - start + MAX_ADDED_BYTES);
    if (!out)
        return PyErr_NoMemory();
    char *out_end = put_head_of_whole(out, start, head_end, end);
    PyObject *result = out_end ? joined((Span[]){{out, out_end - out}, {head_end, end - head_end}}, 2) : nullptr;
    PyMem_Free(out);
    return finished(result);
}

static int is_method(Span method, const char *name)
{
    return (size_t)method.size == strlen(name) && !memcmp(method.start, name, strlen(name));
}

static PyObject *decoded(const char *start, const char *end)
{
    return PyUnicode_DecodeUTF8(start, end - start, "surrogateescape");
}

/* Return host, path, method, query, the bytes for the server, how many of them precede the body's length, and whether
 * the request may be repeated. `scratch` has room for the head.
 */
static PyObject *rewritten_request(char *scratch, const char *start, const char *head_end, const char *end, Span told)
{
    const char *at = start, *body = head_end + strlen("\r\n\r\n");
    Span method, target;
    if (request_line(&at, head_end, &method, &target) != 1 || is_method(method, "HEAD") || may_wait(at, head_end))
        return nullptr;
    Fields fields = {.length = NO_LENGTH};
    const char *lines_end = put_lines(scratch, at, head_end, &fields, 1);
    char host[MAX_HOST_BYTES];
    Py_ssize_t host_size = host_of(fields.host, host);
    long long length = fields.length == NO_LENGTH ? 0 : fields.length;
    if (!lines_end || !host_size || length != end - body || is_word(fields.connection, "close"))
        return nullptr;

    int is_safe = is_method(method, "GET") || is_method(method, "OPTIONS") || is_method(method, "TRACE");
    char length_line[sizeof("Content-Length: \r\n") + MAX_LENGTH_DIGITS];
    Span framing = {length_line, 0};
    if (length || !(is_safe || is_method(method, "DELETE")))
        framing.size = snprintf(length_line, sizeof(length_line), "Content-Length: %lld\r\n", length);
    Span parts[] = {
        {start, at - start}, TEXT("\r\nHost: "), fields.host, TEXT("\r\n"), told, TEXT("X-Forwarded-Host: "),
        fields.host, {scratch, lines_end - scratch}, TEXT("\r\n"), framing, TEXT("\r\n"), {body, end - body},
    };
    PyObject *whole = joined(parts, COUNT(parts));
    if (!whole)
        return nullptr;
    Py_ssize_t head_size = PyBytes_Size(whole) - framing.size - strlen("\r\n") - length;
    const char *target_end = target.start + target.size, *mark = memchr(target.start, '?', target.size);
    return Py_BuildValue("s#Ns#NNnO", host, host_size, decoded(target.start, mark ? mark : target_end), method.start,
                         method.size, decoded(mark ? mark + 1 : target_end, target_end), whole, head_size,
                         is_safe && !length ? Py_True : Py_False);
}

PyObject *whole_request(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *data, *told;
    Py_ssize_t max_bytes;
    if (!PyArg_ParseTuple(args, "SSn", &data, &told, &max_bytes))
        return finished(unusual());
    const char *start = PyBytes_AsString(data), *end = start + PyBytes_Size(data);
    const char *head_end = end - start > max_bytes ? nullptr : memmem(start, end - start, "\r\n\r\n", 4);
    if (!head_end)
        return finished(nullptr);
    char *scratch = PyMem_Malloc(head_end - start);
    if (!scratch)
        return PyErr_NoMemory();
    Span told_lines = {PyBytes_AsString(told), PyBytes_Size(told)};
    PyObject *result = rewritten_request(scratch, start, head_end, end, told_lines);
    PyMem_Free(scratch);
    return finished(result);
}
