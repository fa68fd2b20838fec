apiVersion: example.com/v1
kind: Shop
metadata: {name: db}
spec: {size: 2}
