FROM python:3.15-slim
COPY app.py /app/
USER 1000
CMD ["python3", "/app/app.py"]
