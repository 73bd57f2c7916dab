/**
 * The commands with which a household uses relays: `relay add`, `relay ls` and `relay rm`. A drive
 * keeps its relays in the replicated state. A machine without one keeps its own, for its temporary
 * publishers.
 */
import { existsSync } from 'node:fs'
import { webCommandHint } from '../../api-protocol/index.js'
import { DpsError, toDpsError } from '../../base/index.js'
import { type ApiClient, hasDataDir } from '../../client/index.js'
import type { RelayGrant } from '../../network/index.js'
import { relayName } from '../../parsing/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { EXIT_PARTIAL, usageError } from '../output/errors.js'
import { humanBytes, localTime, shown } from '../output/format.js'
import { relayJson, relayState, webJson, webState } from '../output/relays.js'
import { firstLine } from '../questions.js'
import { type Confirm, confirming, listed } from './consent.js'
import { relayFolderOf, savedRelays } from './folder.js'
import { setWebAddress, webExposure, webRequestOf } from './web.js'

const hasDrive = (context: CommandContext) =>
  context.remote !== undefined || (!context.isDevice && hasDataDir(context.settings.dataDir))

/** Runs `relay add`: checks a code, says what becomes reachable, asks, and redeems the code. */
export const relayAdd: CliCommand = async (context, [given], options) => {
  if (options.web === undefined && (options.login ?? options.acme) !== undefined)
    throw usageError('--login and --acme need --web', 'add: --web drive.example.org')
  const web = options.web === undefined ? undefined : webRequestOf(options.web, options)
  if (web !== undefined && !hasDrive(context)) {
    throw new DpsError('FAILED_PRECONDITION', '--web needs a drive, and this machine hosts none', {
      hint: 'run the command on a machine of the drive',
    })
  }
  const code = given === '-' ? await firstLine(context) : String(given)
  const ask = confirming(context, options, 'the relay was not added, and its code is still valid')
  const confirm: Confirm = async (lines) =>
    ask([...lines, ...(web ? await webExposure(context, web) : [])])
  const add = hasDrive(context) ? addToDrive : addToMachine
  const { name, peerId, isConnected, problem } = await add(context, code, confirm)
  if (context.json) context.value({ event: 'added', name, peerId, connected: isConnected })
  else if (!isConnected) context.line(`added ${name}`)
  else if (hasDrive(context)) {
    context.line(`the drive can now be reached through ${name}`)
    context.noteAsIs(
      'note: paired devices learn of it when they next connect. Earlier tickets and codes do not include it',
    )
  } else {
    context.line(`what you publish from this machine can now be fetched through ${name}`)
    if (!context.isDevice)
      context.noteAsIs(
        'note: if you start a node here later, repeat this command with the same code',
      )
  }
  if (!isConnected) context.noteAsIs(`warning: ${problem}`)
  if (web === undefined) return isConnected ? 0 : EXIT_PARTIAL
  return await setWebAddress(context, web).catch((error) => {
    // The code is used up, so repeating this command would not help.
    const { message, hint } = toDpsError(error)
    context.noteAsIs(`warning: browsers can't use the relay yet: ${shown(message)}`)
    if (hint !== undefined) context.note(`hint: ${hint}`)
    context.note(`hint: then ${webCommandHint(web)}`)
    return EXIT_PARTIAL
  })
}

async function addToDrive(context: CommandContext, code: string, confirm: Confirm) {
  const { signal } = context
  const { client } = await context.running()
  const redeemed = await redeemedHere(context, code)
  const request = { code, ...(redeemed && { credential: redeemed.credential }) }
  const { relay } = await client.cluster.addRelay({ ...request, dryRun: true }, { signal })
  await confirm([
    `Through ${shown(relay!.name)}, anyone on the internet can connect to the drive's machines, and learn their public address. That gives neither them nor the relay access to your private files.`,
    ...(await exposureOf(context, client)),
  ])
  const added = (await client.cluster.addRelay(request, { signal })).relay!
  // Temporary publishers use the drive's relays too.
  await removeOwn(context, added.peerId)
  return added
}

/** Returns the grant for which this machine has used a code before it had a drive. */
async function redeemedHere(context: CommandContext, code: string) {
  const own = await ownRelays(context)
  if (own.length === 0) return undefined
  const { householdId } = (await import('../../metadata/index.js')).decodeRelayCode(code)
  return own.find((grant) => grant.householdId === householdId)
}

async function ownRelays(context: CommandContext): Promise<RelayGrant[]> {
  return context.remote === undefined ? await savedRelays(context, 'own') : []
}

/** Removes a relay from this machine's own list, and returns whether it was there. */
async function removeOwn(context: CommandContext, given: string): Promise<boolean> {
  const own = await ownRelays(context)
  const found = own.find((each) => given === each.peerId || given === relayName(each))
  if (found === undefined) return false
  const { GrantFile } = await import('../../network/index.js')
  await new GrantFile(relayFolderOf(context), 'own').write(own.filter((each) => each !== found))
  return true
}

/** Describes what strangers can fetch once they can connect. */
async function exposureOf({ signal }: CommandContext, client: ApiClient): Promise<string[]> {
  const { publicPaths, mode } = await client.node.status({}, { signal })
  const { members, peerId } = await client.cluster.clusterStatus({}, { signal })
  const items = (publicPaths?.paths ?? []).map((path) => `${path} (public)`)
  if (publicPaths?.hasMore) items.push('more public paths than can be listed')
  if (publicPaths?.hasRemoved) items.push('public files in the trash')
  const pins = client.content.pinList({}, { signal })
  const describe = ({ name, cid }: { name: string; cid: string }) =>
    `${name || cid} (published or pinned)`
  items.push(...(await listed(pins, describe, 'pin')))
  const others = members.filter((each) => each.peerId !== peerId && each.machine === '')
  for (const { name } of others) items.push(`whatever is published or pinned on ${name}`)
  const isClosed = mode === 'cluster_only'
  return [
    items.length === 0
      ? 'Nothing is published or public now. What you publish later can be fetched by anyone who has its ticket or CID.'
      : 'Anyone who has the ticket or CID can fetch these, and whatever you publish later:',
    ...items.map((item) => `  ${item}`),
    ...(isClosed ? ['This machine serves none of them while its mode is cluster_only.'] : []),
  ]
}

async function addToMachine(context: CommandContext, text: string, confirm: Confirm) {
  const [network, { decodeRelayCode, RELAYS_MAX }, { silentLog: log }] = await Promise.all([
    import('../../network/index.js'),
    import('../../metadata/index.js'),
    import('../../observability/index.js'),
  ])
  const code = decodeRelayCode(text)
  const file = new network.GrantFile(relayFolderOf(context), 'own')
  const before = await file.read()
  const others = before.filter(({ peerId }) => peerId !== code.peerId)
  if (others.length >= RELAYS_MAX)
    throw new DpsError('RESOURCE_EXHAUSTED', `a machine can have at most ${RELAYS_MAX} relays`)
  const init = { listen: [], membersOnly: true, version: context.settings.version }
  const host = new network.Host({ identity: await network.newIdentity(), log }, init)
  await host.start()
  context.onClose(() => host.stop())
  await host.relays.check(code, context)
  await confirm([
    `This machine hosts no drive, so ${relayName(code)} is used only for what it publishes. Anyone on the internet who has a ticket can then fetch that.`,
  ])
  const save = async (grant: RelayGrant | undefined) => {
    await file.write(grant ? [...others, grant] : others)
    await host.relays.use(grant ? [grant] : [])
  }
  const previous = before.find(({ peerId }) => peerId === code.peerId)
  return await host.relays.redeem(code, save, previous)
}

/**
 * Runs `relay ls`: lists the relays in use, and the households that this machine relays for. Exits
 * with code 3 if the node is not connected to one of the drive's relays, or fails to serve its web
 * address.
 */
export const relayList: CliCommand = async (context) => {
  const { relays: ofDrive = [], web } = hasDrive(context) ? await driveStatus(context) : {}
  const isLocal = context.remote === undefined && existsSync(relayFolderOf(context))
  const own = await ownRelays(context)
  const network = isLocal ? await import('../../network/index.js') : undefined
  const households = network ? await new network.HouseholdStore(relayFolderOf(context)).list() : []
  if (context.json) {
    for (const relay of ofDrive) context.value({ kind: 'relay', ...relayJson(relay) })
    if (web) context.value({ kind: 'web', ...webJson(web) })
    for (const relay of own)
      context.value({ kind: 'publishing-relay', name: relayName(relay), peerId: relay.peerId })
    for (const { id: _, ...each } of households) context.value({ kind: 'household', ...each })
  } else {
    const rows = [
      ...ofDrive.map((relay) => ['relay', shown(relay.name), relayState(relay)]),
      ...(web ? [['web', shown(web.url), webState(web)]] : []),
      ...own.map((relay) => ['relay', relayName(relay), 'only for temporary publishers']),
      ...households.map(({ name, state, bytesPerSecond, expiresAtMs, webName }) => {
        const until = state === 'invited' ? ` until ${localTime(expiresAtMs)}` : ''
        const limit = bytesPerSecond === 0 ? 'no limit' : `up to ${humanBytes(bytesPerSecond)}/s`
        const site = webName === '' ? '' : `, may use ${webName}`
        return ['household', shown(name), `${state}${until}, ${limit}${site}`]
      }),
    ]
    context.table(rows, 2)
    const visible = context.remote ? ' that this token may see' : ''
    if (context.isDevice)
      context.note("a device doesn't list the drive's relays; see: dps-node status")
    else if (rows.length === 0)
      context.note(`there are no relays${visible}; see: dps-node relay --help`)
  }
  const isWebDown = web !== undefined && web.otherMember === '' && !web.isServing
  return ofDrive.every(({ isConnected }) => isConnected) && !isWebDown ? 0 : EXIT_PARTIAL
}

async function driveStatus(context: CommandContext) {
  const { client } = await context.node()
  return await client.node.status({}, { signal: context.signal })
}

/** Runs `relay rm`: removes a relay from the drive, and from this machine's own list. */
export const relayRemove: CliCommand = async (context, [argument]) => {
  const given = String(argument)
  const wasOwn = await removeOwn(context, given)
  if (hasDrive(context)) {
    const { client } = await context.running()
    const { web } = await driveStatus(context)
    await client.cluster
      .removeRelay({ relay: given }, { signal: context.signal })
      .catch((error) => {
        if (!wasOwn || toDpsError(error).code !== 'NOT_FOUND') throw error
      })
    if (web !== undefined && (await driveStatus(context)).web === undefined)
      context.noteAsIs(`note: it was the last relay, so links to ${web.url} no longer work`)
    else if (web !== undefined)
      context.noteAsIs(`note: ${web.url} works only if it points to another relay that allows it`)
  } else if (!wasOwn) {
    throw new DpsError('NOT_FOUND', `this machine has no relay named ${shown(given)}`, {
      hint: 'list the relays with: dps-node relay ls',
    })
  }
  if (context.json) context.value({ event: 'removed', name: given })
  else context.line(`${shown(given)} is no longer used`)
}
