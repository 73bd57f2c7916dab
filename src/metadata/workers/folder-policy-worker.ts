/**
 * Runs on the leader: applies a folder's policy to its files after the policy has changed, and ends
 * the public access to removed folders.
 */

import type { AbortOptions, PacedWorker } from '../../base/index.js'
import type { StateClient } from '../client/index.js'
import {
  changedFolders,
  type EntryInfo,
  inheritsPolicy,
  listEntries,
  PAST_VERSIONS,
  PRUNE_NAMES_MAX,
  removedPublicEntries,
} from '../namespace/index.js'
import { type Getter, type KeyText, LEVEL_KEY, PREFIX } from '../state-machine/index.js'
import { type LeaderWorkerComponents, leaderWorker } from './leader-worker.js'

/** Fraction of the time that this worker may run, which leaves the rest for other commands. */
const SHARE = 0.5

/**
 * Creates the leader's worker that propagates a changed folder policy to the files and subfolders
 * that inherit it.
 */
export function folderPolicyWorker(components: LeaderWorkerComponents): PacedWorker {
  const { metadata } = components
  /** Counts the events after which a removed folder may be public. The start is one of them. */
  let removals = 1
  let withdrawn = 0
  return leaderWorker(components, (signal) => step({ signal }), {
    name: 'folder-policies',
    task: 'apply folder policies',
    wakeOn: [PREFIX.changedFolders],
    share: SHARE,
    follow: (worker) => [
      metadata.onApplied(
        (keys, state) => {
          if (keys !== 'all' && !keys.some((key) => needsWithdrawal(key, state))) return
          removals++
          worker.wake()
        },
        [PREFIX.pastVersions, LEVEL_KEY],
      ),
    ],
  })

  async function step(options: { signal: AbortSignal }): Promise<number | undefined> {
    const seen = removals
    if (withdrawn < seen) await withdrawRemoved(metadata, options)
    withdrawn = seen
    const view = await metadata.read({ stale: true })
    const folders = await changedFolders(view, options)
    for (const { directoryId, marked } of folders) {
      const mayChange = (info: EntryInfo) => info.kind === 'directory' || inheritsPolicy(info)
      const pages = listEntries(view, directoryId, { ...options, isRemoved: true })
      for await (const page of pages) {
        const names = page.filter(mayChange).map(({ name }) => name)
        if (names.length > 0) await inherit(metadata, directoryId, names, options)
      }
      const command = { type: 'inheritPolicy' as const, directoryId, names: [], marked }
      await metadata.execute(command, options)
    }
    return folders.length > 0 ? 0 : undefined
  }
}

/** Checks whether a written key means that a folder was removed, or the feature level raised. */
function needsWithdrawal(key: KeyText, state: Getter): boolean {
  if (!key.startsWith(PREFIX.pastVersions)) return key === LEVEL_KEY
  return state.get(key)?.record(PAST_VERSIONS).entry.kind === 'directory'
}

/**
 * Removes the public policies of removed folders, and of the files in them that have their own.
 * Call it before restoring a folder, because one command can't visit all of those files. It is
 * idempotent, and has no effect below feature level 5.
 */
export async function withdrawRemoved(
  metadata: Pick<StateClient, 'read' | 'execute'>,
  { signal }: AbortOptions,
): Promise<void> {
  const view = await metadata.read({ signal, stale: true })
  for await (const { directoryId, names } of removedPublicEntries(view, { signal })) {
    await inherit(metadata, directoryId, names, { signal })
  }
}

async function inherit(
  metadata: Pick<StateClient, 'execute'>,
  directoryId: number,
  names: readonly string[],
  options: AbortOptions,
): Promise<void> {
  let at = 0
  do {
    const some = names.slice(at, at + PRUNE_NAMES_MAX)
    const command = { type: 'inheritPolicy' as const, directoryId, names: some }
    at += (await metadata.execute(command, options)).done
  } while (at < names.length)
}
