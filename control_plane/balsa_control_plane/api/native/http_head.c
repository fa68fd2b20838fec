/* The heads of the ingress's requests and responses; balsa_node/ingress/proxy/message.py is the reference. */
#include "http_head.h"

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

static PyObject *request_of(const char *start, const char *end)
{
    const char *at = start;
    Span method, target;
    int minor = request_line(&at, end, &method, &target);
    if (minor < 0)
        return nullptr;
    Fields fields = {.length = NO_LENGTH};
    PyObject *lines = forwarded_lines(at, end, &fields, 1);
    char host[MAX_HOST_BYTES];
    Py_ssize_t host_size = host_of(fields.host, host);
    if (!lines || !host_size || (fields.length == CHUNKED && !minor))
        return if_filled(lines, -1);
    int keep_alive = fields.connection.start ? is_word(fields.connection, "keep-alive") : minor;
    return Py_BuildValue("y#y#y#s#NLOiyOO", method.start, method.size, target.start, target.size, fields.host.start,
                         fields.host.size, host, host_size, lines, fields.length == NO_LENGTH ? 0 : fields.length,
                         truth(keep_alive), minor, "", Py_False, truth(may_wait(at, end)));
}

static PyObject *response_of(const char *start, const char *end)
{
    const char *at = start;
    int status = status_of(&at, end);
    if (!status)
        return nullptr;
    Fields fields = {.length = NO_LENGTH};
    PyObject *lines = forwarded_lines(at, end, &fields, 0);
    long long length = body_length(status, &fields);
    if (!lines || length == NO_LENGTH)
        return if_filled(lines, -1);
    return Py_BuildValue("y#iNLy#O", start, (Py_ssize_t)(at - start), status, lines, length, fields.said_length.start,
                         fields.said_length.size, truth(!is_word(fields.connection, "close")));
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
