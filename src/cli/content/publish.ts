/**
 * The `publish` command. The node reads the files itself if it has access to them; otherwise this
 * process uploads them. If there is no node, this process serves the files as a temporary peer.
 */

import { toDpsError } from '../../base/index.js'
import {
  type CliCommand,
  type CommandContext,
  type Connection,
  noNodeError,
  type Options,
} from '../api/context.js'
import { hasNetworkFlags, hasNoNode } from '../api/fetching.js'
import { isUnreadableForNode, type PathSource, sourceOf } from '../local/sources.js'
import type { WireOptions } from '../namespace/upload.js'
import { usageError } from '../output/errors.js'
import { shown } from '../output/format.js'
import { pinContent } from './content.js'
import { PublishReport } from './publish-report.js'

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
  const sources: PathSource[] = []
  for (const path of paths) {
    if (path !== '-')
      sources.push(await sourceOf(context.io.cwd, path, { recursive, verb: 'publish' }))
  }
  const report = new PublishReport(context, {
    style: options.quieter === true ? 'root' : options.quiet === true ? 'cids' : 'full',
    verb: options.onlyHash === true ? 'hashed' : 'published',
  })
  if (options.onlyHash === true) {
    context.progress.start('hashing')
    await hashOnly(context, { paths, sources, recursive, hidden, report })
    return report.finish()
  }
  const name = options.name as string | undefined
  if (options.serve === true || hasNoNode(context) || hasNetworkFlags(context)) {
    refuseWhatNeedsNode(context, paths, options)
    const { chunker, chunkSizeBytes } = settings
    const hashing = { chunker, chunkSizeBytes, recursive, hidden, total: context.progress.enabled }
    return (await import('./serve.js')).serve(context, { sources, options: hashing, report, name })
  }
  const connection = await context.node()
  const policy = options.policy as string | undefined
  if (policy !== undefined) {
    if (!settings.pin || settings.ttlMs > 0) {
      throw usageError(
        "--policy keeps files indefinitely, so it can't be used with --ttl or --no-pin",
      )
    }
    // Check that the policy exists before storing anything.
    await connection.client.durability.showPolicy({ name: policy }, { signal: context.signal })
  }
  // Only a running node can replicate to peers, so fail before storing anything.
  if (connection.offline && settings.replicate > 0) throw noNodeError(context.settings.dataDir)
  const wire: WireOptions = {
    chunkSizeBytes: settings.chunkSizeBytes,
    chunker: settings.chunker,
    onlyHash: false,
    noPin: !settings.pin,
    replicate: settings.replicate,
    ttlMs: settings.ttlMs,
    name: name ?? '',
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
  if (policy !== undefined) {
    for (const { cid, name } of report.roots) {
      await pinContent(context, cid, { name: wire.name || name, policy })
    }
  }
  if (options.ipfs === true) {
    const isQuiet = options.quiet === true || options.quieter === true
    await offerToIpfs(context, connection, { roots: report.roots, isQuiet })
  }
  if (context.json || (options.quiet !== true && options.quieter !== true))
    await printTickets(context, connection, report, name)
  return report.finish()
}

/**
 * Throws a usage error if any argument requires a node. A temporary peer can't support these
 * arguments because it stores nothing.
 */
function refuseWhatNeedsNode({ sources }: CommandContext, paths: string[], options: Options): void {
  const given = {
    'stdin ("-")': paths.includes('-'),
    '--policy': options.policy !== undefined,
    '--ipfs': options.ipfs === true,
    '--ttl': sources.get('publish.ttl') === 'flag',
    '--replicate': sources.get('publish.replicate') === 'flag',
  }
  const [what] = Object.entries(given).find(([, isGiven]) => isGiven) ?? []
  if (what === undefined) return
  throw usageError(
    `${what} requires a node, because a temporary peer only serves existing files and stores nothing`,
    'start one with: dps-node',
  )
}

/** Prints the tickets, or explains why other peers can't fetch from this node. */
async function printTickets(
  context: CommandContext,
  { client, offline }: Connection,
  report: PublishReport,
  name: string | undefined,
): Promise<void> {
  if (offline)
    return context.printSummary(
      'note: others can fetch it only while your node is running; start it with: dps-node',
    )
  if (!context.isRemote && context.settings.node.mode === 'cluster_only') return
  // Publishing has succeeded, so ignore the error if the caller isn't allowed to query the node's
  // addresses.
  const id = await client.node.id({}, { signal: context.signal }).catch(() => undefined)
  if (id !== undefined && id.addrs.length > 0) await report.printTickets(id, name)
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
    // A version 0.2.0 node can't filter folders, and responds with NOT_FOUND or UNIMPLEMENTED.
    const needsUpload = isUnreadableForNode(error) || toDpsError(error).code === 'UNIMPLEMENTED'
    if (report.added > before || connection.offline || !needsUpload) throw error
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
  const { OnlyHash } = await import('../../sharing/index.js')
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
