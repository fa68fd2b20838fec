"""The API client and what controllers build on it: informers, work queues, leader election and events."""
