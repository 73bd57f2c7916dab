/** The steps of `demo`. Each runs real commands, and checks that they did what it claims. */

import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { EXIT_PARTIAL } from '../output/errors.js'
import { type Peer, type Sandbox, tourError } from './sandbox.js'

const PUBLISHED = 'Hello from the swarm'
const STORED = 'This file outlives the leader'

interface ClusterStatus {
  leader: string | null
  members: { peerId: string; name: string; role: string; state: string }[]
}

const isOnline = ({ state }: { state: string }) => state === 'online'

/**
 * Starts the peers and runs all steps. The peers are running and form a cluster afterwards.
 *
 * @throws INTERNAL if a step fails
 */
export async function tour(sandbox: Sandbox): Promise<void> {
  await startSwarm(sandbox)
  await publishAndFetch(sandbox)
  await formCluster(sandbox)
  await killLeader(sandbox)
  await verifyChain(sandbox)
}

async function startSwarm(sandbox: Sandbox): Promise<void> {
  await sandbox.step('Start a swarm: each peer is a process, and joins through a multiaddr')
  let bootstrap: string[] = []
  for (const peer of sandbox.peers) {
    const output = await sandbox.run(peer, ['start', '--background', ...bootstrap])
    if (bootstrap.length > 0) {
      await sandbox.query<{ peers: number }>(peer, ['status'], {
        what: `${peer.name} had joined the swarm`,
        isMet: ({ peers }) => peers > 0,
      })
    }
    bootstrap = ['--bootstrap', wordIn(output, /\/ip4\/[\d.]+\/tcp\/\d+/)]
  }
}

async function publishAndFetch(sandbox: Sandbox): Promise<void> {
  const [publisher, fetcher] = [sandbox.peers[0]!, sandbox.peers.at(-1)!]
  await sandbox.step(
    `Publish on ${publisher.name}, find the provider in the DHT, and fetch on ${fetcher.name}`,
  )
  const file = await createFile(sandbox, 'hello.txt', PUBLISHED)
  const cid = (await sandbox.run(publisher, ['publish', '-Q', file])).trim()
  const { peerId } = await sandbox.query<{ peerId: string }>(publisher, ['id'])
  await sandbox.run(fetcher, ['routing', 'findprovs', cid], { prints: peerId, retries: true })
  sandbox.say(`That is the peer id of ${publisher.name}, which serves the chunks from its LevelDB.`)
  await sandbox.run(fetcher, ['cat', cid], { prints: PUBLISHED })
}

async function formCluster(sandbox: Sandbox): Promise<void> {
  const [first, ...others] = sandbox.peers as [Peer, ...Peer[]]
  await sandbox.step('Form a cluster, which replicates its metadata with Raft, and store a file')
  const invitation = await sandbox.run(first, ['cluster', 'invite', '--uses', `${others.length}`])
  const token = wordIn(invitation, /dpsjoin1\S+/)
  for (const peer of others) await sandbox.run(peer, ['cluster', 'join', token, '--full-time'])
  const file = await createFile(sandbox, 'notes.txt', STORED)
  await sandbox.run(first, ['put', file, '/notes.txt'])
  await sandbox.query<{ health: { failuresTolerated: number | null } }>(first, ['status'], {
    what: 'the drive could tolerate the loss of a peer',
    isMet: ({ health }) => (health.failuresTolerated ?? 0) >= 1,
  })
}

async function killLeader(sandbox: Sandbox): Promise<void> {
  const { peers } = sandbox
  await sandbox.step('Kill the leader, and read the file from another peer')
  const { leader, members } = await sandbox.query<ClusterStatus>(peers[0]!, ['cluster', 'status'], {
    what: 'three peers could vote',
    isMet: ({ leader, members }) =>
      leader !== null && members.filter(({ role }) => role === 'voter').length >= 3,
  })
  const { name } = members.find(({ peerId }) => peerId === leader)!
  const victim = peers.find((peer) => peer.name === name)!
  const survivor = peers.findLast((peer) => peer !== victim)!
  sandbox.say(
    `The leader is ${name}. Its process ${await sandbox.pidOf(victim)} is now killed, without a warning.`,
  )
  await sandbox.kill(victim)
  await sandbox.query<ClusterStatus>(survivor, ['cluster', 'status'], {
    what: 'the other peers had elected a leader and noticed the failure',
    isMet: (status) =>
      status.leader !== null &&
      status.members.some((member) => member.peerId === leader && !isOnline(member)),
  })
  await sandbox.run(survivor, ['cluster', 'status'])
  await sandbox.run(survivor, ['cat', '/notes.txt'], { prints: STORED })
  await sandbox.run(victim, ['start', '--background'])
  await sandbox.query<ClusterStatus>(victim, ['cluster', 'status'], {
    what: `${name} had rejoined the cluster`,
    isMet: (status) => status.leader !== null && status.members.every(isOnline),
  })
}

async function verifyChain(sandbox: Sandbox): Promise<void> {
  const peer = sandbox.peers.at(-1)!
  await sandbox.step('Seal a block of the backup chain, verify the chain, and tamper with a copy')
  const file = join(sandbox.folder, 'chain.jsonl')
  await sandbox.run(peer, ['history', 'seal'])
  await sandbox.run(peer, ['history', 'export', file])
  await sandbox.run(peer, ['history', 'verify', file])
  // The newest block is the hardest case: no later block has its hash, so only signatures protect it.
  const chain = await readFile(file, 'utf8')
  const year = [...chain.matchAll(/(?<=\\ntime )\d{4}/g)].at(-1)
  if (year === undefined) throw tourError('the exported chain has no block')
  await writeFile(file, `${chain.slice(0, year.index)}1999${chain.slice(year.index + 4)}`)
  sandbox.say(`The newest block of the copy is now backdated from ${year[0]} to 1999.`)
  await sandbox.run(peer, ['history', 'verify', file], {
    exitCode: EXIT_PARTIAL,
    prints: 'damaged: block',
  })
  sandbox.say('The tampered copy was rejected.')
}

async function createFile(sandbox: Sandbox, name: string, text: string): Promise<string> {
  const path = join(sandbox.folder, name)
  await writeFile(path, `${text}\n`)
  return path
}

function wordIn(output: string, pattern: RegExp): string {
  const word = pattern.exec(output)?.[0]
  if (word === undefined) throw tourError('its last command printed something unexpected')
  return word
}
