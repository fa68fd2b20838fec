FROM scratch
COPY busybox Dockerfile /
USER 1234
CMD ["/busybox", "httpd", "-f", "-p", "8080", "-h", "/"]
