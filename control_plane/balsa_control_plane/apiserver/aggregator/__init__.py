"""The aggregation layer: API groups that other servers serve as part of this API, each registered by an
APIService."""
