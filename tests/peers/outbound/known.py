"""The differences that may stay, as patterns of `path: Kubernetes ≠ Balsa | what was drawn`, with their reasons."""

_MESSAGE = r"^\.(message|details\.causes\[0\]\.message): "
_CALL = _MESSAGE + r"[^≠]*(failed to call webhook|Kind=\w+ failed): "
_UNDECODABLE = r"(0-length response|couldn't get version/kind|json: cannot unmarshal)"

KNOWN = {
    r"^\.client\.Content-Type: text/\w+; charset=utf-8 ≠ absent": "Go guesses a type where the backend names none.",
    r"^\.client\.Content-Type: absent ≠ .* → 304 ": "Go leaves the type out of an answer that has no body.",
    r"^\.client\.(Location|body): \S*( href=.)?https://\S*:8443.* \| \w+ /apis/": (
        "Kubernetes turns an aggregated server's links into its endpoint's address, which clients cannot reach."
    ),
    r"^\.backend\.X-Forwarded-(Proto|Host): absent .*/proxy/": (
        "Balsa tells a pod the scheme and the host by which it was reached."
    ),
    r"^\.backend\.Host\[0\]: 127\.0\.0\.1:PORT ≠ \S+:8(080|443) \| \w+ \S+/proxy/": (
        "A pod gets the client's Host from Kubernetes, and its own address from Balsa."
    ),
    r"^\.backend\.(Host\[0\]: \S+:8443 ≠ \w+\.default\.svc|X-Forwarded-Host: \S+ ≠ absent) \| \w+ /apis/": (
        "Kubernetes names an aggregated server by its endpoint in two headers, and Balsa by its Service in one."
    ),
    r"^\.backend\.Audit-Id: \S+ ≠ absent \| ": "Balsa does not pass the audit ID on.",
    r"^\.backend\.Content-Length: absent ≠ \['0'\] \| DELETE ": "aiohttp gives an empty DELETE a length.",
    r"^\.client\.code: 0 None ≠ \d+ None \| (POST|PUT|PATCH) .* b'x{40}'$": (
        "Under load, Go's reverse proxy sometimes aborts a long response to a request that has a body."
    ),
    r"^\.client\.(Content-Length|Transfer-Encoding): [^|]*\| .* → \d+ \{[^}]*'Content-Type': 'text/html": (
        "Kubernetes computes the length of an HTML page again, and Balsa streams the page."
    ),
    r"^\.client\.(Content-Length: 0 ≠ absent|Transfer-Encoding: absent ≠ chunked) \| .* chunks b''$": (
        "Go's reverse proxy gives an empty chunked response a length, if the body ends before its timer flushes."
    ),
    r"^\.client\.Connection: absent ≠ close \| HEAD ": (
        "Balsa closes the connection after a HEAD of an HTML page, or if the backend gives no length."
    ),
    rf"{_CALL}{_UNDECODABLE}.* ≠ [^≠]*\2: couldn't get version/kind; json parse error: ": (
        "Each JSON parser has its own words for a response that it cannot decode."
    ),
    rf"{_MESSAGE}[^≠]*(received undecodable patch in webhook response: ).* ≠ [^≠]*\2": "Likewise for a patch.",
    rf"{_MESSAGE}[^≠]*response was absent ≠ .*Expected `object`, got `null`": "Go decodes null as an empty review.",
    rf"{_CALL}(converting \(v1\.Status\)|no kind .* is registered).* ≠ .*(was absent|expected webhook response)": (
        "Balsa explains a response of the wrong kind without Go's schemes."
    ),
    rf"{_CALL}unexpected error when reading response body.* ≠ .*Response payload is not completed": (
        "Each HTTP client has its own words for a truncated body."
    ),
    rf"{_MESSAGE}[^≠]*(get version/kind|no kind .* is registered).* ≠ [^≠]*the patch(ed document| changes)": (
        "Balsa explains a patch that changes the object's type without Go's schemes."
    ),
    rf"{_MESSAGE}[^≠]*of type types\.UID ≠ [^≠]*of type string \| ": "Go names its own type.",
    rf"{_MESSAGE}[^≠]*operation, missing from field: missing value ≠ [^≠]*decode from: missing value": (
        "Balsa's message for a patch operation without `from` is shorter."
    ),
    r"^\.message: (Object 'Kind' is missing|json: cannot unmarshal|[^≠]* returned invalid (object|metadata))"
    r".* ≠ [^≠]* returned invalid converted object at index 0: ": (
        "Balsa explains an invalid converted object as Kubernetes does for a list, also if it is the only one."
    ),
}
