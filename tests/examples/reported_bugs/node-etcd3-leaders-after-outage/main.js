// Campaigns as the library's documentation of elections shows. Each campaign works from its election until its error.
// The HTTP answer has one line for each campaign that is at work.
const http = require('node:http');
const { Etcd3 } = require('etcd3');

const replica = Number(process.env.BALSA_REPLICA ?? 1);
const client = new Etcd3({ hosts: process.env.ETCD_ENDPOINTS.split(',') });
const election = client.election('singleton-job', 10);
const working = new Set();

function runCampaign() {
  const campaign = election.campaign(`replica-${replica}`);
  campaign.on('elected', () => {
    console.log('elected');
    working.add(campaign);
  });
  campaign.on('error', error => {
    console.error(String(error));
    working.delete(campaign);
    setTimeout(runCampaign, 5000);
  });
}

runCampaign();
http
  .createServer((_, response) => response.end('leader\n'.repeat(working.size) || 'candidate\n'))
  .listen(8080 + replica, '127.0.0.1');
