"""The differences that may stay, as patterns of `path: Kubernetes ≠ Balsa | what was drawn`, with their reasons."""

KNOWN = {
    r"^\.client\.Content-Type: text/\w+; charset=utf-8 ≠ absent": "Go guesses a type where the backend names none.",
    r"^\.client\.Content-Type: absent ≠ .* → 304 ": "Go leaves the type out of an answer that has no body.",
    r"^\.client\.(Location|body): \S*( href=.)?https://\S*:8443.* \| \w+ /apis/": (
        "Kubernetes turns an aggregated server's links into its endpoint's address, which clients cannot reach."
    ),
    r"^\.backend\.X-Forwarded-Proto: absent .*/proxy/": (
        "Balsa tells a pod the scheme and the host by which it was reached."
    ),
    r"^\.backend\.(path|X-Forwarded-Uri\[0\]): \S+ ≠ \S*%2F.*/proxy/": (
        "Balsa leaves an escaped slash in the path of a pod escaped."
    ),
}
