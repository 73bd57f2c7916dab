/** The command `publish`. The node reads the files itself if it can. If not, this process sends their bytes. */

import { type CliCommand, type Connection, noNodeError, type Session } from '../api/session.js'
import { isUnreadableForNode, type PathSource, sourceOf } from '../local/sources.js'
import type { WireOptions } from '../namespace/upload.js'
import { usageError } from '../output/errors.js'
import { shown } from '../output/format.js'
import { pinContent } from './content.js'
import { PublishReport } from './publish-report.js'

export const publish: CliCommand = async (session, [given], options) => {
  const paths = given as string[]
  const recursive = options.recursive === true
  if (paths.filter((path) => path === '-').length > 1)
    throw usageError('"-" (stdin) can be given only once')
  const { publish: settings } = session.settings
  if (settings.chunker === 'fastcdc' && settings.chunkSizeBytes !== 0) {
    throw usageError(
      '--chunk-size can only be used with the fixed chunker',
      'fastcdc chooses its own sizes: leave one of the two out',
    )
  }
  const sources: PathSource[] = []
  for (const path of paths) {
    if (path !== '-')
      sources.push(await sourceOf(session.io.cwd, path, { recursive, verb: 'publish' }))
  }
  const report = new PublishReport(session, {
    style: options.quieter === true ? 'root' : options.quiet === true ? 'cids' : 'full',
    verb: options.onlyHash === true ? 'hashed' : 'published',
  })
  if (options.onlyHash === true) {
    session.progress.start('hashing')
    await hashOnly(session, { paths, sources, recursive, report })
    return report.finish()
  }
  const connection = await session.node()
  const policy = options.policy as string | undefined
  if (policy !== undefined) {
    if (!settings.pin || settings.ttlMs > 0) {
      throw usageError('--policy keeps content without an end: leave out --ttl and --no-pin')
    }
    // Checked before anything is stored.
    await connection.client.durability.showPolicy({ name: policy }, { signal: session.signal })
  }
  // Only a running node can copy to peers. Checked before anything is stored.
  if (connection.offline && settings.replicate > 0) throw noNodeError(session.settings.dataDir)
  const wire: WireOptions = {
    chunkSizeBytes: settings.chunkSizeBytes,
    chunker: settings.chunker,
    onlyHash: false,
    noPin: !settings.pin,
    replicate: settings.replicate,
    ttlMs: settings.ttlMs,
    name: (options.name as string | undefined) ?? '',
  }
  session.progress.start('publishing')
  const forceRead = options.forceRead === true
  // Consecutive paths go into one call, so that many small files share the syncs of the disk.
  let pathsRun: PathSource[] = []
  const publishRun = async () => {
    if (pathsRun.length > 0) {
      await publishPaths(session, connection, pathsRun, { recursive, forceRead, wire, report })
    }
    pathsRun = []
  }
  for (const path of paths) {
    if (path === '-') {
      await publishRun()
      await report.follow(
        connection.client.upload(session.io.stdin, {
          ...wire,
          progressHz: session.progressHz,
          signal: session.signal,
        }),
      )
    } else {
      pathsRun.push(sources.shift()!)
    }
  }
  await publishRun()
  if (policy !== undefined) {
    for (const { cid, name } of report.roots) {
      await pinContent(session, cid, { name: wire.name || name, policy })
    }
  }
  if (options.ipfs === true) {
    const isQuiet = options.quiet === true || options.quieter === true
    await offerToIpfs(session, connection, { roots: report.roots, isQuiet })
  }
  return report.finish()
}

/** Makes IPFS forms of what was published, and prints their CIDs. */
async function offerToIpfs(
  session: Session,
  { client }: Connection,
  { roots, isQuiet }: Pick<PublishReport, 'roots'> & { isQuiet: boolean },
): Promise<void> {
  let hasGateway = true
  for (const { cid, name } of roots) {
    const offered = await client.content.offerToIpfs({ cid }, { signal: session.signal })
    hasGateway = offered.hasGateway
    if (session.json) session.value({ event: 'ipfs', cid: offered.cid, name })
    else session.line(isQuiet ? offered.cid : `ipfs  ${offered.cid} ${shown(name || '-')}`)
  }
  if (hasGateway) return
  session.note(
    'note: others can fetch it only if this node answers them; turn it on, then restart the node: dps-node config set ipfs.bitswap true',
  )
}

interface RunOptions {
  recursive: boolean
  forceRead: boolean
  wire: WireOptions
  report: PublishReport
}

async function publishPaths(
  session: Session,
  connection: Connection,
  sources: readonly PathSource[],
  { recursive, forceRead, wire, report }: RunOptions,
): Promise<void> {
  const { client } = connection
  const request = {
    sources: sources.map(({ path, dev, ino }) => ({ path, dev, ino })),
    recursive,
    options: { ...wire, forceRead },
    progressHz: session.progressHz,
    batches: true,
  }
  const before = report.added
  try {
    await report.follow(client.content.publishPaths(request, { signal: session.signal }))
    return
  } catch (error) {
    if (report.added > before || connection.offline || !isUnreadableForNode(error)) throw error
  }
  // The node may run in a container or as another user. This process can read the paths.
  const { uploadPath } = await import('../namespace/upload.js')
  for (const source of sources) {
    await report.follow(uploadPath(session, client, source, wire))
  }
}

interface HashOnlyInit {
  /** As given. "-" is stdin. */
  paths: readonly string[]
  /** The paths other than "-", in the same order. */
  sources: readonly PathSource[]
  recursive: boolean
  report: PublishReport
}

/** Computes CIDs in this process, without a node or a data directory. */
async function hashOnly(session: Session, init: HashOnlyInit): Promise<void> {
  const { paths, sources, recursive, report } = init
  const { chunker, chunkSizeBytes } = session.settings.publish
  const { OnlyHash } = await import('../../sharing/index.js')
  const { publishEventToWire } = await import('../../gateway/index.js')
  const hasher = new OnlyHash()
  const options = { chunker, chunkSizeBytes, recursive, total: session.progress.enabled }
  const rest = [...sources]
  try {
    for (const path of paths) {
      const events =
        path === '-'
          ? hasher.stream(session.io.stdin, options, session.signal)
          : hasher.paths([rest.shift()!], options, session.signal)
      await report.follow(map(events, publishEventToWire))
    }
  } finally {
    await hasher.close()
  }
}

async function* map<A, B>(items: AsyncIterable<A>, to: (item: A) => B): AsyncGenerator<B> {
  for await (const item of items) yield to(item)
}
