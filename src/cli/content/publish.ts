/**
 * The `publish` command. The node reads the files itself if it has access to them; otherwise this
 * process uploads them. If no node can give a working ticket, this process serves the files as a
 * temporary peer.
 */

import { checkNameLabel, DpsError } from '../../base/index.js'
import {
  type CliCommand,
  type CommandContext,
  type Connection,
  noNodeError,
  type Options,
} from '../api/context.js'
import {
  hasNetworkFlags,
  hasNoNode,
  isClosedToStrangers,
  ticketNeedsTemporaryPeer,
} from '../api/fetching.js'
import type { TicketPeer } from '../api/ticket.js'
import { isUnreadableForNode, type PathSource, sourceOf } from '../local/sources.js'
import type { WireOptions } from '../namespace/upload.js'
import { usageError } from '../output/errors.js'
import { shown } from '../output/format.js'
import { pinContent } from './content.js'
import { PublishReport, WEB_HINT } from './publish-report.js'

/**
 * Runs `publish`: makes local files, folders or stdin available to other peers, and prints their
 * CIDs and tickets.
 */
export const publish: CliCommand = async (context, [given], options) => {
  const paths = given as string[]
  const recursive = options.recursive === true
  const hidden = options.hidden === true
  if (paths.filter((path) => path === '-').length > 1)
    throw usageError('"-" (stdin) can be given only once')
  const { publish: settings } = context.settings
  if (settings.chunker === 'fastcdc' && settings.chunkSizeBytes !== 0) {
    throw usageError(
      '--chunk-size can only be used with the fixed chunker',
      'fastcdc chooses its own sizes: omit one of the two options',
    )
  }
  const naming = namingOf(context, options)
  const friends = options.friend as string[] | undefined
  if (friends !== undefined && settings.replicate === 0 && naming === undefined)
    throw usageError(
      '--friend chooses a peer for copies, but none are wanted',
      'add: --replicate N',
    )
  const sources: PathSource[] = []
  for (const path of paths) {
    if (path !== '-')
      sources.push(await sourceOf(context.io.cwd, path, { recursive, verb: 'publish' }))
  }
  const report = new PublishReport(context, {
    style: options.quieter === true ? 'root' : options.quiet === true ? 'cids' : 'full',
    name: options.name as string | undefined,
    verb: options.onlyHash === true ? 'hashed' : 'published',
  })
  if (options.onlyHash === true) {
    context.progress.start('hashing')
    await hashOnly(context, { paths, sources, recursive, hidden, report })
    return report.finish()
  }
  const name = options.name as string | undefined
  if (await usesTemporaryPeer(context, options)) {
    const { chunker, chunkSizeBytes } = settings
    const hashing = { chunker, chunkSizeBytes, recursive, hidden, total: context.progress.enabled }
    const webPort = (options.webPort as number | undefined) ?? (options.web ? 0 : undefined)
    const inOrder = paths.map((path) => (path === '-' ? path : sources.shift()!))
    const init = { sources: inOrder, options: hashing, report, name, webPort }
    return (await import('./serve.js')).serve(context, init)
  }
  if (!settings.pin && settings.replicate > 0) {
    throw usageError(
      "--replicate checks the copies against this node's own, so it can't be used with --no-pin",
    )
  }
  const connection = await context.node()
  let isBundled = naming ? paths.length > 1 : report.bundles(paths.length)
  const policy = options.policy as string | undefined
  if (policy !== undefined) {
    if (!settings.pin || settings.ttlMs > 0) {
      throw usageError(
        "--policy keeps files indefinitely, so it can't be used with --ttl or --no-pin",
      )
    }
    if (settings.replicate > 0) {
      throw usageError(
        "--policy lets the cluster keep the copies, so it can't be used with --replicate",
        'omit one of them, or add: --replicate 0',
      )
    }
    // Check that the policy exists before storing anything.
    const found = await connection.client.durability.showPolicy(
      { name: policy },
      { signal: context.signal },
    )
    // A folder can't be erasure coded.
    if (found.needed > 1) isBundled = false
  }
  // Only a running node can replicate to peers, so fail before storing anything.
  if (connection.offline && (settings.replicate > 0 || naming))
    throw noNodeError(context.settings.dataDir)
  const publisher = await publisherOf(context, connection)
  if (naming && publisher === undefined) {
    throw new DpsError('FAILED_PRECONDITION', '--as requires a node that other peers can reach')
  }
  const wire: WireOptions = {
    chunkSizeBytes: settings.chunkSizeBytes,
    chunker: settings.chunker,
    onlyHash: false,
    noPin: !settings.pin,
    // The copies of a bundle include everything in it.
    replicate: isBundled ? 0 : settings.replicate,
    ...(friends && { friends }),
    ttlMs: settings.ttlMs,
    name: isBundled ? '' : (name ?? ''),
    // The parts of a bundle get no pins, so that they are public only as long as it is.
    ...(isBundled ? { noPin: true, isPart: true } : naming),
  }
  context.progress.start('publishing')
  const forceRead = options.forceRead === true
  // Batch consecutive paths into one call, so that many small files share the same fsyncs.
  let pathsRun: PathSource[] = []
  const publishRun = async () => {
    if (pathsRun.length > 0) {
      await publishPaths(context, connection, pathsRun, {
        recursive,
        hidden,
        forceRead,
        wire,
        report,
      })
    }
    pathsRun = []
  }
  for (const path of paths) {
    if (path === '-') {
      await publishRun()
      await connection.client.publish(context.io.stdin, {
        ...wire,
        progressHz: context.progressHz,
        onEvent: (event) => report.process(event),
        signal: context.signal,
      })
    } else {
      pathsRun.push(sources.shift()!)
    }
  }
  await publishRun()
  if (policy !== undefined && !isBundled) {
    for (const { cid, name } of report.roots) {
      await pinContent(context, cid, { name: wire.name || name, policy }, options)
    }
  }
  const roots = [...report.roots]
  const bundle = isBundled ? report.bundle(name) : undefined
  if (bundle !== undefined) {
    const whole = { name: bundle.name, replicate: settings.replicate, noPin: !settings.pin }
    const ofFolder = { ...wire, ...whole, ...naming, isPart: false }
    const request = { entries: bundle.entries, options: ofFolder }
    const call = { signal: context.signal }
    await report.follow(connection.client.content.publishDirectory(request, call))
    if (policy !== undefined)
      await pinContent(context, report.roots.at(-1)!.cid, { name: bundle.name, policy }, options)
  }
  if (options.ipfs === true) {
    const isQuiet = options.quiet === true || options.quieter === true
    await offerToIpfs(context, connection, { roots, isQuiet })
  }
  if (publisher !== undefined) {
    await report.printTickets(publisher, { name, isBundled, isNeeded: naming !== undefined })
    const isPlain =
      policy === undefined && settings.replicate + settings.ttlMs === 0 && !options.ipfs && !naming
    if (report.isForPeople && isPlain && !settings.store) context.noteAsIs(`note: ${WEB_HINT}`)
  } else if (report.isForPeople) {
    context.note(
      connection.offline
        ? 'note: there is no ticket, because others can fetch it only while your node is running; start it with: dps-node'
        : "note: there is no ticket, because other peers can't reach this node",
    )
  }
  const isNewName = report.named?.version === 1 && !report.named.isUnchanged
  if (isNewName && report.isForPeople) {
    const status = connection.client.cluster.clusterStatus({}, { signal: context.signal })
    if (await status.then(({ members }) => members.length > 1).catch(() => false))
      context.noteAsIs(
        'note: this new name belongs to this machine, not to the cluster. The same label on another machine is a separate name with its own ticket',
      )
  }
  return report.finish()
}

/**
 * Returns the options with which `--as` moves a name, or undefined without that flag.
 *
 * @throws a usage error if the label is not valid, or another option rules out a name
 */
function namingOf({ settings, sources }: CommandContext, options: Options) {
  const label = options.as as string | undefined
  if (label === undefined) return undefined
  checkNameLabel(label)
  if (options.onlyHash === true || !settings.publish.pin) {
    const other = options.onlyHash === true ? '--only-hash' : '--no-pin'
    throw usageError(`--as keeps the newest version pinned, so it can't be used with ${other}`)
  }
  if (options.policy !== undefined) {
    throw usageError(
      "--policy would keep every version, so it can't be used with --as",
      'to keep copies of the newest version on other machines, use: --replicate N',
    )
  }
  const isFlag = (key: string) => sources.get(`publish.${key}`) === 'flag'
  return { label, clearsReplicate: isFlag('replicate'), clearsTtl: isFlag('ttl') }
}

/**
 * Decides whether a temporary peer publishes, by the same rule by which one fetches a ticket.
 *
 * @throws if an option needs a node and there is none to use, if the node's mode forbids
 *   publishing, or if a script's node is stopped
 */
async function usesTemporaryPeer(context: CommandContext, options: Options): Promise<boolean> {
  const { settings, sources } = context
  const isFlag = (key: string) => sources.get(`publish.${key}`) === 'flag'
  const [needsNode] = Object.entries({
    '--as': options.as !== undefined,
    '--store': isFlag('store'),
    '--policy': options.policy !== undefined,
    '--ipfs': options.ipfs === true,
    '--ttl': isFlag('ttl') && settings.publish.ttlMs > 0,
    '--replicate': isFlag('replicate') && settings.publish.replicate > 0,
  }).find(([, isGiven]) => isGiven) ?? [undefined]
  const isServeGiven = options.serve || options.web || options.webPort
  if (isServeGiven || hasNetworkFlags(context)) {
    if (needsNode === undefined && !isServeGiven) await refuseToBlockScript(context, options)
    if (needsNode === undefined) return true
    throw usageError(
      `${needsNode} requires a node, but a temporary peer only serves existing files and stores nothing`,
      `omit either ${needsNode}, or --serve, --web, --bootstrap, --listen and --no-mdns`,
    )
  }
  if (settings.publish.store) return false
  if (!context.isRemote && isClosedToStrangers(context))
    throw cannotPublish(`this node's mode is ${settings.node.mode}`)
  if (!(await ticketNeedsTemporaryPeer(context))) return false
  if (needsNode === undefined) {
    await refuseToBlockScript(context, options)
    return true
  }
  if (context.remote !== undefined) return false
  if (context.isDevice) {
    throw usageError(
      `${needsNode} requires a node, but this computer is a device`,
      `omit ${needsNode} to serve it from here until you press Ctrl-C, or publish it on a machine of the drive`,
    )
  }
  const { code, message, reason, hint } = noNodeError(settings.dataDir)
  throw new DpsError(code, `${message}, and ${needsNode} requires one`, { reason, hint })
}

/**
 * A script that publishes through its node expects the command to exit. It must not serve until
 * Ctrl-C merely because that node is stopped.
 *
 * @throws UNAVAILABLE if the output is for a script, and this machine has a node that isn't running
 */
async function refuseToBlockScript(context: CommandContext, options: Options): Promise<void> {
  const isScript = context.json || options.quiet === true || options.quieter === true
  if (!isScript || context.isRemote || hasNoNode(context)) return
  if ((await context.findNode()) !== undefined) return
  const { code, message, reason } = noNodeError(context.settings.dataDir)
  throw new DpsError(code, `${message}, so nothing was published`, {
    reason,
    hint: 'add --store to store it on the stopped node, or --serve to serve it until Ctrl-C. Or start the node with: dps-node',
  })
}

function cannotPublish(why: string): DpsError {
  return new DpsError('FAILED_PRECONDITION', `${why}, so other peers can't fetch from it`, {
    hint: 'to serve it from this command until you press Ctrl-C, add --serve. To store it on the node anyway, add --store',
  })
}

/**
 * Returns the node's peer id and addresses for a ticket. With `--store`, returns undefined if no
 * ticket would work.
 *
 * @throws FAILED_PRECONDITION in that case otherwise
 */
async function publisherOf(
  context: CommandContext,
  { client, offline }: Connection,
): Promise<TicketPeer | undefined> {
  const id = offline ? undefined : await client.node.id({}, { signal: context.signal })
  if (id !== undefined && id.addrs.length > 0 && !id.isClosed) return id
  if (context.settings.publish.store) return undefined
  throw cannotPublish(
    id?.isClosed ? "the node's mode doesn't allow publishing" : 'the node listens on no address',
  )
}

/** Creates an IPFS representation of each published root, and prints its IPFS CID. */
async function offerToIpfs(
  context: CommandContext,
  { client }: Connection,
  { roots, isQuiet }: Pick<PublishReport, 'roots'> & { isQuiet: boolean },
): Promise<void> {
  let hasGateway = true
  for (const { cid, name } of roots) {
    const offered = await client.content.offerToIpfs({ cid }, { signal: context.signal })
    hasGateway = offered.hasGateway
    if (context.json) context.value({ event: 'ipfs', cid: offered.cid, name })
    else context.line(isQuiet ? offered.cid : `ipfs  ${offered.cid} ${shown(name || '-')}`)
  }
  context.note(
    'note: this is public, because IPFS shows its CID to peers that take part in a search',
  )
  if (hasGateway) return
  context.note(
    'note: IPFS peers can fetch it only if this node serves IPFS; enable this setting, then restart the node: dps-node config set ipfs.bitswap true',
  )
}

interface RunOptions {
  recursive: boolean
  hidden: boolean
  forceRead: boolean
  wire: WireOptions
  report: PublishReport
}

async function publishPaths(
  context: CommandContext,
  connection: Connection,
  sources: readonly PathSource[],
  { recursive, hidden, forceRead, wire, report }: RunOptions,
): Promise<void> {
  const { client } = connection
  const request = {
    sources: sources.map(({ path, dev, ino }) => ({ path, dev, ino })),
    recursive,
    options: { ...wire, forceRead },
    progressHz: context.progressHz,
    batches: true,
  }
  const before = report.added
  try {
    const call = { signal: context.signal }
    await report.follow(
      sources.some(({ isDirectory }) => isDirectory)
        ? client.content.publishFilteredPaths({ paths: request, hidden }, call)
        : client.content.publishPaths(request, call),
    )
    return
  } catch (error) {
    if (report.added > before || connection.offline || !isUnreadableForNode(error)) throw error
  }
  // The node may be running in a container or as another user, so read the files in this process
  // and upload them.
  const { uploadPath } = await import('../namespace/upload.js')
  for (const source of sources) {
    await report.follow(uploadPath(context, client, source, { ...wire, hidden }))
  }
}

interface HashOnlyInit {
  /** The paths as the user gave them, where "-" means stdin. */
  paths: readonly string[]
  /** The resolved source of each path other than "-", in the same order. */
  sources: readonly PathSource[]
  recursive: boolean
  hidden: boolean
  report: PublishReport
}

/** Computes CIDs in this process, without a node or a data directory. */
async function hashOnly(context: CommandContext, init: HashOnlyInit): Promise<void> {
  const { paths, sources, recursive, hidden, report } = init
  const { chunker, chunkSizeBytes } = context.settings.publish
  const { OnlyHash } = await import('../../publishing/index.js')
  const { asReceived } = await import('../../gateway/index.js')
  const hasher = new OnlyHash()
  const options = { chunker, chunkSizeBytes, recursive, hidden, total: context.progress.enabled }
  const rest = [...sources]
  try {
    for (const path of paths) {
      const events =
        path === '-'
          ? hasher.stream(context.io.stdin, options, context.signal)
          : hasher.paths([rest.shift()!], options, context.signal)
      await report.follow(map(events, asReceived))
    }
  } finally {
    await hasher.close()
  }
}

async function* map<A, B>(items: AsyncIterable<A>, to: (item: A) => B): AsyncGenerator<B> {
  for await (const item of items) yield to(item)
}
