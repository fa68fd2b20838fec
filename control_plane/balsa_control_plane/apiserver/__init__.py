"""The API server: it serves the Kubernetes API, which `balsa_control_plane.api` defines.

the process        main, config and config_access (flags), wiring, bootstrap, founding, reloading,
                   authentication_info, serving_certificate
several servers    siblings, acceptor, balancer with balancing (pure), retirement, store_leader
HTTP               server, http1/, channel, messages, negotiation, codecs, compression, indenting, warning_headers,
                   websocket
every request      pipeline: routes (RequestInfo), authn/, flowcontrol/ and limits, authz/, audit/, router,
                   stale_refusals
the verbs          handlers/, subresources/, patch/ with patch_schema, admission/; they share core, rules (defaults
                   and validation), hooks, conversion, selection, tables and turns
storage            storage/, watch_cache/, reader, system_storage; recording/ and past/ for the journal
special resources  crd/, services/ (cluster IPs and node ports), reviews, metrics_api with node_usage
outgoing requests  egress (dialling into the cluster) with dial_errors, kubelet, proxy with proxied_pages and
                   html_links, tunnels (exec, attach, port-forward) with exec_outcome, aggregator/, review_client
                   (webhooks for authn and authz)
other paths        documents (discovery, OpenAPI, version), health with checks, zpages, profiling
observability      metrics, tracing/
"""
