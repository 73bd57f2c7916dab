/** The commands that run on a relay: `relay serve`, `relay invite`, `relay allow` and `relay revoke`. */
import { once } from 'node:events'
import { mkdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { DAY_MS, DpsError, isAlive, startTimeOf, writeFileDurably } from '../../base/index.js'
import { hasDataDir } from '../../client/index.js'
import { peerAddress } from '../../config/index.js'
import type { HouseholdStore } from '../../network/index.js'
import { splitHostPort } from '../../node/index.js'
import { rangeOf, relayIn, relayName } from '../../parsing/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { tilde, usageError } from '../output/errors.js'
import { humanBytes, localTime, shown } from '../output/format.js'
import { READY_LINE } from '../output/ready-line.js'
import { relayFolderOf } from './folder.js'
import { isOff, webNameOf } from './web.js'

const DEFAULT_LIMIT_BYTES = 12 * 2 ** 20
const DEFAULT_TTL_MS = 7 * DAY_MS
const NAME = /^[\p{L}\p{N}][\p{L}\p{N}._-]{0,62}$/u
const EXIT_IN_USE = 11

/** The process that relays for a data directory. Its addresses end with its peer id. */
interface Serving {
  peerId: string
  addrs: readonly string[]
}

/** Runs `relay serve`: relays for the invited households until it is interrupted. */
export const relayServe: CliCommand = async (context) => {
  context.requireOwnNode('relay serve')
  const { settings, signal } = context
  const { network } = settings
  const folder = relayFolderOf(context)
  if ((await runningRelay(folder)) !== undefined) {
    const what = `a relay is already running on ${tilde(settings.dataDir)}`
    throw new DpsError('FAILED_PRECONDITION', what, { exitCode: EXIT_IN_USE })
  }
  if (hasDataDir(settings.dataDir)) {
    throw new DpsError('FAILED_PRECONDITION', `${tilde(settings.dataDir)} belongs to a node`, {
      hint: 'a running node relays itself, after: dps-node relay invite; or choose another --data-dir',
    })
  }
  const [{ Host, loadIdentity }, { createLog }] = await Promise.all([
    import('../../network/index.js'),
    import('../../observability/index.js'),
  ])
  await mkdir(folder, { recursive: true, mode: 0o700 })
  // A node that is started here later has the same key, so the households can still use it.
  const identity = await loadIdentity(join(settings.dataDir, 'identity.key'))
  const host = new Host(
    { identity, relayFolder: folder, log: await createLog(settings.log) },
    {
      listen: network.listen,
      announce: network.announce,
      relayWebListen: splitHostPort(network.relayWebListen),
      // Without members, it never dials anybody.
      membersOnly: true,
      version: settings.version,
      maxConnections: network.maxConnections,
      maxPendingInbound: network.maxPendingInbound,
      inbound: { perSecond: network.inboundPerSecond },
    },
  )
  await host.start()
  context.onClose(() => host.stop())
  const serving = { peerId: host.peerId, addrs: host.addrs() }
  const own = { ...serving, pid: process.pid, started: startTimeOf(process.pid) }
  await writeFileDurably(servingFile(folder), `${JSON.stringify(own)}\n`)
  context.onClose(() => rm(servingFile(folder), { force: true }))
  if (context.json) context.value({ event: 'ready', ...serving })
  else {
    context.note('to invite a household, run in another terminal: dps-node relay invite')
    for (const addr of serving.addrs) context.line(`Listening  ${addr}`)
    context.line(READY_LINE)
  }
  if (!signal.aborted) await once(signal, 'abort')
  return 0
}

/** Runs `relay invite`: adds a household, and prints its code. */
export const relayInvite: CliCommand = async (context, [given], options) => {
  context.requireOwnNode('relay invite')
  const folder = relayFolderOf(context)
  const { limit = DEFAULT_LIMIT_BYTES, ttl = DEFAULT_TTL_MS, address } = options as InviteOptions
  const webName = options.web === undefined ? '' : webNameOf(options.web)
  if (given !== undefined && !NAME.test(String(given)))
    throw usageError('invalid name', 'use up to 63 letters, digits, dots, hyphens and underscores')
  const { peerId, addrs } = (await runningRelay(folder)) ?? (await runningNode(context))
  const addr = address === undefined ? bestAddress(addrs) : parseAddress(address)
  const [{ HouseholdStore }, { encodeRelayCode }] = await Promise.all([
    import('../../network/index.js'),
    import('../../metadata/index.js'),
  ])
  const store = new HouseholdStore(folder)
  const taken = new Set<string>()
  for (const { id, name, state } of await store.list()) {
    if (state === 'expired') await store.revoke(id)
    else taken.add(name)
  }
  const name = given === undefined ? freeName(taken) : String(given)
  if (taken.has(name)) {
    throw new DpsError('ALREADY_EXISTS', `${name} has already been invited`, {
      hint: `choose another name, or first run: dps-node relay revoke ${name}`,
    })
  }
  await checkUnused(store, webName, name)
  const household = { name, bytesPerSecond: limit, expiresAtMs: Date.now() + ttl }
  const { id: householdId, secret } = await store.invite(household)
  if (webName !== '') await store.allowWebName(householdId, webName)
  const code = encodeRelayCode({ peerId, addr, householdId, secret })
  const relay = relayName({ addr })
  if (context.json) context.value({ ...household, webName, relay, code })
  else {
    context.line(code)
    const rate = limit === 0 ? 'without a limit' : `with up to ${humanBytes(limit)}/s`
    context.noteAsIs(
      `this code lets ${name} use the relay at ${relay}, ${rate}; use it by ${localTime(household.expiresAtMs)}, and keep it secret`,
    )
    context.noteAsIs(`at home, run: dps-node relay add CODE${webName && ` --web ${webName}`}`)
    if (webName !== '') context.noteAsIs(webNeeds(webName))
  }
  if (!isPublic(addr)) {
    context.note(
      `warning: ${relay} is a private address, which nobody on the internet can reach; to use another, revoke this code and add: --address HOST`,
    )
  }
}

interface InviteOptions {
  limit?: number
  ttl?: number
  address?: string
}

/** Runs `relay allow`: sets or withdraws the name at which browsers may reach a household. */
export const relayAllow: CliCommand = async (context, [given, wanted]) => {
  context.requireOwnNode('relay allow')
  const webName = isOff(wanted) ? '' : webNameOf(wanted)
  const { store, ids } = await householdNamed(context, String(given))
  await checkUnused(store, webName, String(given))
  const before = await store.webNameOf(ids[0]!)
  for (const id of ids) await store.allowWebName(id, webName)
  if (context.json) context.value({ event: 'allowed', name: given, webName })
  else if (webName === '') context.line(`browsers can no longer reach ${given} through this relay`)
  else {
    context.line(
      `${given} may now use ${webName}${before && before !== webName ? `, and no longer ${before}` : ''}`,
    )
    context.noteAsIs(`at home, run: dps-node relay web ${webName}`)
    context.noteAsIs(webNeeds(webName))
  }
}

/** Runs `relay revoke`: removes a household, whether or not the relay is running. */
export const relayRevoke: CliCommand = async (context, [given]) => {
  context.requireOwnNode('relay revoke')
  const { store, ids } = await householdNamed(context, String(given))
  for (const id of ids) await store.revoke(id)
  if (context.json) context.value({ event: 'revoked', name: given })
  else context.line(`${given} can no longer use this relay`)
}

/** Returns the ids of a household. Two concurrent invitations can have given it two. */
async function householdNamed(context: CommandContext, given: string) {
  const { HouseholdStore } = await import('../../network/index.js')
  const store = new HouseholdStore(relayFolderOf(context))
  const ids = (await store.list()).filter(({ name }) => name === given).map(({ id }) => id)
  if (ids.length > 0) return { store, ids }
  throw new DpsError('NOT_FOUND', `this machine doesn't relay for ${shown(given)}`, {
    hint: 'list the households with: dps-node relay ls',
  })
}

/** @throws ALREADY_EXISTS if another household may use this web name */
async function checkUnused(store: HouseholdStore, webName: string, household: string) {
  const owner = (await store.list()).find((it) => it.webName === webName && it.name !== household)
  if (webName === '' || owner === undefined) return
  throw new DpsError('ALREADY_EXISTS', `${webName} belongs to ${owner.name}`, {
    hint: `first run: dps-node relay allow ${owner.name} off`,
  })
}

function webNeeds(webName: string): string {
  return `note: ${webName} must point to this machine, and the relay must be able to listen on TCP port 443`
}

function servingFile(folder: string): string {
  return join(folder, 'serving.json')
}

async function runningRelay(folder: string): Promise<Serving | undefined> {
  const found = await readFile(servingFile(folder), 'utf8')
    .then(JSON.parse)
    .catch(() => undefined)
  const isRunning = found && isAlive(found.pid) && startTimeOf(found.pid) === found.started
  return isRunning ? found : undefined
}

async function runningNode(context: CommandContext): Promise<Serving> {
  if ((await context.findNode()) === undefined) {
    throw new DpsError('UNAVAILABLE', 'neither a relay nor a node is running on this machine', {
      hint: 'start a relay with: dps-node relay serve',
    })
  }
  const { client } = await context.running()
  return await client.node.id({}, { signal: context.signal })
}

/** Returns the direct TCP address that most callers can reach, without the peer id. */
function bestAddress(addrs: readonly string[]): string {
  const rankOf = (addr: string) =>
    (rangeOf(addr) === 'loopback' ? 4 : isPublic(addr) ? 0 : 2) + Number(addr.startsWith('/ip6/'))
  const [best] = addrs
    .flatMap((addr) => relayIn(`${addr}/p2p-circuit`)?.addr ?? [])
    .sort((a, b) => rankOf(a) - rankOf(b))
  if (best !== undefined) return best
  throw new DpsError('FAILED_PRECONDITION', 'this machine is not listening on a TCP address', {
    hint: 'start it in a mode other than local_only, with a TCP address in network.listen',
  })
}

function parseAddress(text: string): string {
  const addr = peerAddress(4101)
    .fromText(text)
    ?.replace(/\/p2p\/.*/, '')
  if (addr?.includes('/tcp/')) return addr
  throw usageError(
    `invalid value for --address: ${JSON.stringify(text)}`,
    'accepted: a host name or IP address, with an optional port, like relay.example.org:4101',
  )
}

function isPublic(addr: string): boolean {
  return rangeOf(addr) === 'unicast'
}

function freeName(taken: ReadonlySet<string>): string {
  let number = 1
  while (taken.has(`household-${number}`)) number++
  return `household-${number}`
}
