#!/usr/bin/env bash
# rust-libp2p 0.57.1 and js-libp2p 3.6.2 (kad-dht 16.4.5): five ways in which their DHTs don't work together.
#
# Guess:     two implementations of one specification, with default settings, use each other as DHT servers.
# Behaviour: Rust closes the stream on a PING, but answers FIND_NODE. It drops requests on more than 32 streams,
#            and discards a response above 16 KiB, so its lookup finds nothing. js-libp2p never adds a Rust server
#            to its routing table if that has no ping protocol, or if it signs its peer record.
# Seen:      table: plain=1 no-ping=0 signed=0; answers: PING=0 FIND_NODE=1 of-40-streams=32; providers: 12-KB=1 20-KB=0
# For us:    src/network/discovery/kad.ts, src/network/workarounds/identify.ts and src/network/host/{dht,kad-interop}.ts.
#
# Needs cargo, npm and Node.js. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$work/target}
mkdir src
cat >Cargo.toml <<'TOML'
[package]
name = "peer"
edition = "2021"
[profile.dev]
debug = 0
incremental = false
[dependencies]
futures = "0.3"
libp2p = { version = "=0.57.1", default-features = false, features = ["tcp", "noise", "yamux", "tokio", "kad", "identify", "ping", "mdns", "macros", "ed25519"] }
tokio = { version = "1", features = ["rt", "macros", "time", "sync", "net"] }
TOML
cat >src/main.rs <<'RUST'
// Prints its address and serves. Given the address of a server, prints how many providers that lists.
use futures::StreamExt;
use libp2p::swarm::{behaviour::toggle::Toggle, NetworkBehaviour, SwarmEvent};
use libp2p::{identify, kad, multiaddr::Protocol, noise, ping, tcp, yamux, Multiaddr};
#[derive(NetworkBehaviour)]
struct All { kad: kad::Behaviour<kad::store::MemoryStore>, identify: identify::Behaviour, ping: Toggle<ping::Behaviour> }
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mode = std::env::args().nth(1).unwrap();
    let mut swarm = libp2p::SwarmBuilder::with_new_identity().with_tokio()
        .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)?
        .with_behaviour(|key| { let id = key.public().to_peer_id(); All {
            kad: kad::Behaviour::new(id, kad::store::MemoryStore::new(id)),
            identify: identify::Behaviour::new(match mode.as_str() {
                "signed" => identify::Config::new_with_signed_peer_record("ipfs/0.1.0".into(), key),
                _ => identify::Config::new("ipfs/0.1.0".into(), key.public()),
            }),
            ping: (mode != "no-ping").then(Default::default).into() } })?.build();
    if mode.starts_with('/') {
        let mut addr: Multiaddr = mode.parse()?;
        let Some(Protocol::P2p(peer)) = addr.pop() else { panic!() };
        swarm.behaviour_mut().kad.add_address(&peer, addr);
        swarm.behaviour_mut().kad.get_providers([vec![0x12, 32], vec![0; 32]].concat().into());
    } else {
        swarm.behaviour_mut().kad.set_mode(Some(kad::Mode::Server));
        swarm.listen_on("/ip4/127.0.0.1/tcp/0".parse()?)?;
    }
    loop { match swarm.select_next_some().await {
        SwarmEvent::NewListenAddr { address, .. } => println!("{address}/p2p/{}", swarm.local_peer_id()),
        SwarmEvent::Behaviour(AllEvent::Kad(kad::Event::OutboundQueryProgressed { result: kad::QueryResult::GetProviders(result), .. })) => {
            println!("{}", matches!(result, Ok(kad::GetProvidersOk::FoundProviders { providers, .. }) if !providers.is_empty()) as u8)
        }
        _ => {}
    } }
}
RUST
cargo build -q
npm install --silent --no-save --prefix . node@24 libp2p@3.6.2 @libp2p/kad-dht@16.4.5 @libp2p/identify@4.1.19 @libp2p/ping@3.1.13 \
  @libp2p/tcp@11.0.30 @libp2p/noise@17.0.3 @libp2p/yamux@8.0.3 @libp2p/utils@7.4.9 @multiformats/multiaddr@13.0.3
cat >main.mjs <<'JS'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { identify } from '@libp2p/identify'
import { kadDHT, passthroughMapper } from '@libp2p/kad-dht'
import { noise } from '@libp2p/noise'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { ping } from '@libp2p/ping'
import { tcp } from '@libp2p/tcp'
import { lpStream } from '@libp2p/utils'
import { yamux } from '@libp2p/yamux'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import { CID } from 'multiformats/cid'

const KAD = '/ipfs/kad/1.0.0'
const key = Uint8Array.of(0x12, 32, ...new Uint8Array(32))
const js = () => createLibp2p({
  addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] }, transports: [tcp()], connectionEncrypters: [noise()], streamMuxers: [yamux()],
  services: { identify: identify(), ping: ping(), dht: kadDHT({ clientMode: false, peerInfoMapper: passthroughMapper }) },
})
async function rust(mode) {
  const child = spawn(`${process.env.CARGO_TARGET_DIR}/debug/peer`, [mode])
  process.on('exit', () => child.kill())
  return String(await once(child.stdout, 'data')).split('\n')[0]
}
async function inTable(mode) {
  const node = await js()
  await node.dial(multiaddr(await rust(mode)))
  await sleep(4000)
  return `${mode}=${node.services.dht.routingTable.size}`
}
/** Opens the streams first, and then sends one request on each. */
async function answers(type, count) {
  const connection = await (await js()).dial(multiaddr(await rust('no-ping')))
  const streams = []
  for (let n = 0; n < count; n++) streams.push(lpStream(await connection.newStream(KAD, { maxOutboundStreams: 64 })))
  const results = await Promise.allSettled(streams.map(async (stream) => {
    await stream.write(Uint8Array.of(0x08, type, 0x12, key.length, ...key))
    await stream.read({ signal: AbortSignal.timeout(4000) })
  }))
  return results.filter(({ status }) => status === 'fulfilled').length
}
/** Each provider takes 400 bytes. */
async function providers(count) {
  const node = await js()
  const multiaddrs = Array.from({ length: 16 }, (_, n) => multiaddr(`/ip6/::1/tcp/${n + 1}`))
  for (let n = 0; n < count; n++) {
    const peer = peerIdFromPrivateKey(await generateKeyPair('Ed25519'))
    await node.peerStore.merge(peer, { multiaddrs })
    await node.services.dht.providers.addProvider(CID.decode(key), peer)
  }
  return rust(node.getMultiaddrs()[0].toString())
}
console.log(
  `table: ${await inTable('plain')} ${await inTable('no-ping')} ${await inTable('signed')};`,
  `answers: PING=${await answers(5, 1)} FIND_NODE=${await answers(4, 1)} of-40-streams=${await answers(4, 40)};`,
  `providers: 12-KB=${await providers(30)} 20-KB=${await providers(50)}`,
)
process.exit()
JS
seen=$(node_modules/.bin/node main.mjs)
echo "$seen"
[ "$seen" = 'table: plain=1 no-ping=0 signed=0; answers: PING=0 FIND_NODE=1 of-40-streams=32; providers: 12-KB=1 20-KB=0' ]
