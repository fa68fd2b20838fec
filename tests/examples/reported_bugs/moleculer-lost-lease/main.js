// Runs a Moleculer node that announces itself through etcd, and calls its service for each HTTP request.
const http = require('node:http');
const { ServiceBroker } = require('moleculer');

const broker = new ServiceBroker({
  nodeID: 'greeter-1',
  transporter: 'Fake',
  heartbeatInterval: 3,
  heartbeatTimeout: 10,
  registry: { discoverer: { type: 'Etcd3', options: { etcd: { hosts: process.env.ETCD_ENDPOINTS.split(',') } } } },
});
broker.createService({ name: 'greeter', actions: { hello: () => 'hello\n' } });
broker.start().then(() => {
  http.createServer(async (_, response) => response.end(await broker.call('greeter.hello'))).listen(8080, '127.0.0.1');
});
