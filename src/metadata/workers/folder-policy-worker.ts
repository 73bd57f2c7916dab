/** Runs on the leader: applies a folder's policy to its files after the policy has changed. */

import type { AbortOptions, PacedWorker } from '../../base/index.js'
import {
  changedFolders,
  type EntryInfo,
  inheritsPolicy,
  listEntries,
  PRUNE_NAMES_MAX,
} from '../namespace/index.js'
import { PREFIX } from '../state-machine/index.js'
import { type LeaderWorkerComponents, leaderWorker } from './leader-worker.js'

/** Fraction of the time that this worker may run, which leaves the rest for other commands. */
const SHARE = 0.5

/**
 * Creates the leader's worker that propagates a changed folder policy to the files and subfolders
 * that inherit it.
 */
export function folderPolicyWorker(components: LeaderWorkerComponents): PacedWorker {
  return leaderWorker(components, (signal) => step({ signal }), {
    name: 'folder-policies',
    task: 'apply folder policies',
    wakeOn: [PREFIX.changedFolders],
    share: SHARE,
  })

  async function step(options: { signal: AbortSignal }): Promise<number | undefined> {
    const { metadata } = components
    const view = await metadata.read({ stale: true })
    const folders = await changedFolders(view, options)
    for (const { directoryId, marked } of folders) {
      const mayChange = (info: EntryInfo) => info.kind === 'directory' || inheritsPolicy(info)
      const pages = listEntries(view, directoryId, { ...options, isRemoved: true })
      for await (const page of pages) {
        await inherit(
          directoryId,
          page.filter(mayChange).map(({ name }) => name),
          options,
        )
      }
      const command = { type: 'inheritPolicy' as const, directoryId, names: [], marked }
      await metadata.execute(command, options)
    }
    return folders.length > 0 ? 0 : undefined
  }

  async function inherit(
    directoryId: number,
    names: readonly string[],
    options: AbortOptions,
  ): Promise<void> {
    for (let at = 0; at < names.length; ) {
      const some = names.slice(at, at + PRUNE_NAMES_MAX)
      const command = { type: 'inheritPolicy' as const, directoryId, names: some }
      at += (await components.metadata.execute(command, options)).done
    }
  }
}
