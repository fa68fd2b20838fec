/* The heads of the ingress's requests and responses; node/ingress/proxy/message.py is the reference. */
#include "http_head.h"

#define MAX_HOST_BYTES 255
#define MAX_PORT_DIGITS 5
#define MAX_CHUNK_SIZE_DIGITS 7
#define MAX_ADDED_BYTES 1 /* the one header that is rewritten may have come without a space after its colon */

/* Return the list of the header lines that are forwarded. */
static PyObject *forwarded_lines(const char *at, const char *end, Fields *fields, int is_request)
{
    PyObject *lines = PyList_New(0);
    while (lines && at < end) {
        Span line;
        Fate fate = next_line(&at, end, &line, fields, is_request);
        if (fate == UNUSUAL)
            return if_filled(lines, -1);
        if (fate == TAKEN_OUT)
            continue;
        PyObject *text = PyBytes_FromStringAndSize(line.start, line.size);
        lines = if_filled(lines, text ? PyList_Append(lines, text) : -1);
        Py_XDECREF(text);
    }
    return lines;
}

static PyObject *truth(int condition)
{
    return condition ? Py_True : Py_False;
}

/* Write the name in an authority in lower case and without the port, and return its size, or 0. */
static Py_ssize_t host_of(Span authority, char host[MAX_HOST_BYTES])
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

static PyObject *request_of(const char *start, const char *end)
{
    const char *at = start;
    while (at < end && is_token(*at))
        at++;
    if (at == start || !begins_with(at, end, " /"))
        return NULL;
    Span method = {start, at - start}, target = {++at, 0};
    while (at < end && is_visible(*at))
        at++;
    target.size = at - target.start;
    int minor = begins_with(at, end, " HTTP/1.1");
    if (!minor && !begins_with(at, end, " HTTP/1.0"))
        return NULL;
    at += strlen(" HTTP/1.1");

    Fields fields = {.length = NO_LENGTH};
    PyObject *lines = forwarded_lines(at, end, &fields, 1);
    char host[MAX_HOST_BYTES];
    Py_ssize_t host_size = host_of(fields.host, host);
    if (!lines || !host_size || (fields.length == CHUNKED && !minor))
        return if_filled(lines, -1);
    int keep_alive = fields.connection.start ? is_word(fields.connection, "keep-alive") : minor;
    int waits = memmem(at, end - at, "100-continue", strlen("100-continue")) != NULL;
    return Py_BuildValue("y#y#y#s#NLOiyOO", method.start, method.size, target.start, target.size, fields.host.start,
                         fields.host.size, host, host_size, lines, fields.length == NO_LENGTH ? 0 : fields.length,
                         truth(keep_alive), minor, "", Py_False, truth(waits));
}

/* Read the status line of a final response, and return the status, or 0. */
static int status_of(const char **position, const char *end)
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

static long long body_length(int status, const Fields *fields)
{
    return status == 204 || status == 304 ? 0 : fields->length;
}

static PyObject *response_of(const char *start, const char *end)
{
    const char *at = start;
    int status = status_of(&at, end);
    if (!status)
        return NULL;
    Fields fields = {.length = NO_LENGTH};
    PyObject *lines = forwarded_lines(at, end, &fields, 0);
    long long length = body_length(status, &fields);
    if (!lines || length == NO_LENGTH)
        return if_filled(lines, -1);
    return Py_BuildValue("y#iNLy#O", start, (Py_ssize_t)(at - start), status, lines, length, fields.said_length.start,
                         fields.said_length.size, truth(!is_word(fields.connection, "close")));
}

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

/* Write the head of a response as it is forwarded, up to `head_end`, where its empty line begins. Return where the
 * output ends, or NULL unless the response is usual and its body ends at `end`.
 */
static char *put_head_of_whole(char *to, const char *start, const char *head_end, const char *end)
{
    const char *at = start, *body = head_end + strlen("\r\n\r\n");
    int status = status_of(&at, head_end);
    if (!status)
        return NULL;
    to = put(to, start, at - start);
    Fields fields = {.length = NO_LENGTH};
    while (at < head_end) {
        Span line;
        Fate fate = next_line(&at, head_end, &line, &fields, 0);
        if (fate == UNUSUAL)
            return NULL;
        if (fate == FORWARDED)
            to = put(put_text(to, "\r\n"), line.start, line.size);
    }
    long long length = body_length(status, &fields);
    int is_whole = length == CHUNKED ? is_whole_chunked(body, end) : length == end - body;
    if (!is_whole || is_word(fields.connection, "close"))
        return NULL;
    if (length == CHUNKED)
        to = put_text(to, "\r\nTransfer-Encoding: chunked");
    else if (fields.said_length.start && status != 204)
        to = put(put_text(to, "\r\nContent-Length: "), fields.said_length.start, fields.said_length.size);
    return to;
}

static PyObject *joined(Span first, Span second)
{
    PyObject *both = PyBytes_FromStringAndSize(NULL, first.size + second.size);
    if (both)
        put(put(PyBytes_AsString(both), first.start, first.size), second.start, second.size);
    return both;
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
        return finished(NULL);
    char *out = PyMem_Malloc(head_end - start + MAX_ADDED_BYTES);
    if (!out)
        return PyErr_NoMemory();
    char *out_end = put_head_of_whole(out, start, head_end, end);
    PyObject *result = out_end ? joined((Span){out, out_end - out}, (Span){head_end, end - head_end}) : NULL;
    PyMem_Free(out);
    return finished(result);
}

static PyObject *parsed(PyObject *head, PyObject *(*parse)(const char *, const char *))
{
    char *start;
    Py_ssize_t size;
    return finished(PyBytes_AsStringAndSize(head, &start, &size) < 0 ? unusual() : parse(start, start + size));
}

PyObject *request_fields(PyObject *Py_UNUSED(module), PyObject *head)
{
    return parsed(head, request_of);
}

PyObject *response_fields(PyObject *Py_UNUSED(module), PyObject *head)
{
    return parsed(head, response_of);
}
