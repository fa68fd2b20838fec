FROM python:3.13-slim
COPY app.py /app/
USER 1000
CMD ["python3", "/app/app.py"]
