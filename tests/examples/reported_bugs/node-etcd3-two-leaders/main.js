// Campaigns as the library's documentation of elections shows, and says over HTTP whether this replica leads.
const http = require('node:http');
const { Etcd3 } = require('etcd3');

const replica = Number(process.env.BALSA_REPLICA ?? 1);
const client = new Etcd3({ hosts: process.env.ETCD_ENDPOINTS.split(',') });
const election = client.election('singleton-job', 10);
let isLeader = false;

function runCampaign() {
  const campaign = election.campaign(`replica-${replica}`);
  campaign.on('elected', () => {
    console.log('elected');
    isLeader = true;
  });
  campaign.on('error', error => {
    console.error(error);
    isLeader = false;
    setTimeout(runCampaign, 5000);
  });
}

runCampaign();
http.createServer((_, response) => response.end(isLeader ? 'leader\n' : 'candidate\n')).listen(8080 + replica, '127.0.0.1');
