/** Implements `get` of a named ticket, whose name may move to a new version during the download. */
import { join, resolve } from 'node:path'
import type { CommandContext, Options } from '../api/context.js'
import {
  describeVersion,
  NameReader,
  type NameVersion,
  noteUnconfirmed,
  stateFolder,
  versionJson,
} from '../api/named-target.js'
import type { NamedTarget } from '../api/target.js'
import { SavedFolders } from '../local/saved-folders.js'
import { isMissing, reportSaved, type SaveTarget } from '../local/write-folder.js'
import { getError, noteOlder } from './older-version.js'
import { keepServing, saveWithPeer } from './temporary-get.js'

/** Maximum number of versions that one command tries. Each profits from the data of the last. */
const VERSIONS_MAX = 10

/**
 * Downloads the newest version of a name, and returns the exit code. Peers stop serving a superseded
 * version, so if data is missing and the name has moved, it continues with the new version.
 *
 * @param saveWithNode downloads a version through the node
 */
export async function getNamed(
  context: CommandContext,
  named: NamedTarget,
  options: Options,
  saveWithNode: SaveTarget,
): Promise<number> {
  const reader = await NameReader.open(context, named)
  const { peer } = reader
  const save: SaveTarget = peer ? (...all) => saveWithPeer(peer, ...all) : saveWithNode
  const nameId = [named.publisher.peerId, named.label, ...named.names].join('/')
  let version = await reader.newest()
  const folders = new SavedFolders(join(stateFolder(context), 'saved-folders'), nameId)
  const output =
    typeof options.output === 'string' &&
    options.output !== '-' &&
    resolve(context.io.cwd, options.output)
  let savedAt = output && options.force === true && (await folders.has(output)) ? output : undefined
  for (let tried = 1; ; tried++) {
    noteUnconfirmed(context, version)
    const outcome = await save(context, version.target, options, { nameId, savedAt }).then(
      (saved) => ({ saved }),
      (error: unknown) => ({ error }),
    )
    const mayHaveMoved =
      'error' in outcome
        ? isMissing(outcome.error)
        : outcome.saved?.written.leftOut.some(({ hasFailed }) => hasFailed)
    const mayRetry = mayHaveMoved && tried < VERSIONS_MAX && options.output !== '-'
    const saved = 'saved' in outcome ? outcome.saved : undefined
    if (saved !== undefined) await folders.note(saved.summary.path)
    const report = () => {
      const summary = { ...saved!.summary, name: versionJson(version) }
      const code = reportSaved(context, saved!.written, summary, version.target)
      if (!context.json) context.line(describeVersion(version))
      return code
    }
    const next = await (mayRetry ? successorOf(reader, version) : undefined)?.catch((error) => {
      // The name has ended, but the user must still learn what was saved.
      if (saved !== undefined) report()
      throw error
    })
    if ('error' in outcome && next === undefined) throw getError(outcome.error, version, options)
    if (next !== undefined) {
      context.noteAsIs(`note: the name has moved; continuing with ${describeVersion(next)}`)
      savedAt ??= saved?.summary.path
      version = next
      continue
    }
    if (saved === undefined) {
      context.noteAsIs(`note: this is ${describeVersion(version)}`)
      return 0
    }
    const code = report()
    if (mayHaveMoved) noteOlder(context, version)
    if (peer) await keepServing(context, peer)
    return code
  }
}

/**
 * Returns the newest version if it has another CID.
 *
 * @throws NOT_FOUND if the name has ended in the meantime
 */
async function successorOf(reader: NameReader, { order }: NameVersion) {
  const newest = await reader.newest()
  return newest.order.cid.equals(order.cid) ? undefined : newest
}
