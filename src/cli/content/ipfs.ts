/** Implements `get` and `cat` for files that other programs serve on IPFS. Neither needs a node. */

import { resolve } from 'node:path'
import { CID } from 'multiformats/cid'
import { DpsError } from '../../base/index.js'
import type { IpfsReader } from '../../publishing/index.js'
import type { CommandContext, Options } from '../api/context.js'
import type { Downloader } from '../api/downloaders.js'
import { writeFile } from '../local/download.js'
import {
  placeFor,
  refuseOverwrite,
  requireFileName,
  requireParentFolder,
} from '../local/get-place.js'
import { toStdout } from '../local/stdout.js'
import { type Folder, reportSaved, writeFolder } from '../local/write-folder.js'
import { usageError } from '../output/errors.js'
import { shown } from '../output/format.js'
import type { IpfsTarget } from './ipfs-target.js'

/** Downloads an IPFS file or folder from a gateway or Bitswap peer, and returns the exit code. */
export async function getFromIpfs(
  context: CommandContext,
  { cid, names }: IpfsTarget,
  options: Options,
): Promise<number> {
  const { cwd } = context.io
  const force = options.force === true
  const name = names.at(-1) ?? cid.toString()
  const output = options.output as string | undefined
  if (output === undefined) requireFileName(name)
  const wanted = resolve(cwd, output ?? name)
  if (output !== '-') {
    await refuseOverwrite(wanted, force)
    await requireParentFolder(wanted)
  }
  const reader = await readerOf(context, cid, options)
  context.progress.waiting(`looking for ${cid}`)
  const found = await reader.open(cid, names)
  const { kind } = found
  if (kind === 'symlink') {
    throw new DpsError('FAILED_PRECONDITION', `${shown(name)} is a symlink to ${found.target}`)
  }
  const downloader = downloaderOf(reader)
  if (output === '-') {
    if (kind === 'directory')
      throw usageError(`${cid} is a folder`, 'specify an output folder: -o OUT')
    await toStdout(context, downloader.download(`${found.cid}`))
    return 0
  }
  const path = await placeFor(wanted, kind, name)
  await refuseOverwrite(path, force, kind)
  context.progress.start('fetching')
  const init = { sizeBytes: found.sizeBytes, path, force }
  const summary = { cid: `${found.cid}`, path, resumedBytes: 0, peers: [], kind }
  if (kind === 'directory') {
    const { maxEntries } = context.settings.get
    const folder = folderOf(reader, found.cid)
    return reportSaved(
      context,
      await writeFolder(context, downloader, { folder, maxEntries, ...init }),
      summary,
    )
  }
  await writeFile(context, downloader, { cid: `${found.cid}`, ...init })
  return reportSaved(context, { sizeBytes: found.sizeBytes, leftOut: [] }, summary)
}

/** Writes an IPFS file, or a byte range of it, to stdout. */
export async function catFromIpfs(
  context: CommandContext,
  { cid, names }: IpfsTarget,
  options: Options,
): Promise<void> {
  const reader = await readerOf(context, cid, options)
  context.progress.waiting(`looking for ${cid}`)
  const found = await reader.open(cid, names)
  if (found.kind !== 'file') {
    throw new DpsError('FAILED_PRECONDITION', `${[cid, ...names].join('/')} is not a file`, {
      hint: `save a folder with: dps-node get ${cid}`,
    })
  }
  const { offset, length } = options as { offset?: number; length?: number }
  const range = { ...(offset !== undefined && { offset }), ...(length !== undefined && { length }) }
  await toStdout(context, downloaderOf(reader).download(`${found.cid}`, range))
}

async function readerOf(context: CommandContext, cid: CID, options: Options): Promise<IpfsReader> {
  const { signal, settings } = context
  const { ipfsGateways, timeoutMs } = settings.get
  const { BitswapBlocks, GatewayBlocks, IpfsReader } = await import('../../publishing/index.js')
  const from = options.from as string | undefined
  if (from !== undefined && /^\/.*\/(tcp\/\d+|p2p\/\w+)$/.test(from)) {
    const blocks = await BitswapBlocks.connect(from, { signal, timeoutMs })
    context.onClose(() => blocks.close())
    return new IpfsReader(blocks, { signal })
  }
  const gateways = from === undefined ? ipfsGateways : [gatewayOf(from)]
  if (gateways.length === 0) {
    throw new DpsError(
      'FAILED_PRECONDITION',
      `${cid} is an IPFS file, but no IPFS gateway is configured`,
      {
        hint: 'configure a gateway, for example: dps-node config set get.ipfs_gateways http://127.0.0.1:8080',
      },
    )
  }
  return new IpfsReader(new GatewayBlocks(gateways, { timeoutMs }), { signal })
}

/**
 * Parses a gateway address, given as a URL (`http://host:8080`) or a multiaddr
 * (`/dns4/host/tcp/8080/http`), and returns its origin.
 */
function gatewayOf(from: string): string {
  const match = /^\/(?:ip4|ip6|dns|dns4|dns6)\/([^/]+)\/tcp\/(\d+)\/(https?)$/.exec(from)
  const [, host = '', port, scheme] = match ?? []
  const address = match ? `${scheme}://${host.includes(':') ? `[${host}]` : host}:${port}` : from
  if (URL.canParse(address) && /^https?:$/.test(new URL(address).protocol)) {
    return new URL(address).origin
  }
  throw usageError(
    `--from ${shown(from)} is not the address of an IPFS gateway or node`,
    'for example: --from http://127.0.0.1:8080',
  )
}

function downloaderOf(reader: IpfsReader) {
  const downloader = {
    doneBytes: 0,
    download: async (cid: string, range?: { offset?: number; length?: number }) => {
      const { cid: file, sizeBytes } = await reader.open(CID.parse(cid))
      const body = (async function* () {
        for await (const piece of reader.read(file, range)) {
          downloader.doneBytes += piece.length
          yield piece
        }
      })()
      return { sizeBytes, lengthBytes: sizeBytes, body }
    },
  }
  return downloader satisfies Downloader
}

function folderOf(reader: IpfsReader, cid: CID): Folder {
  return {
    source: `${cid}`,
    async *entries() {
      for await (const entry of reader.entries(cid)) {
        yield { ...entry, cid: `${entry.cid}` }
      }
    },
    folder: (entry) => folderOf(reader, CID.parse(entry.cid)),
  }
}
