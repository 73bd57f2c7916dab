/** Refreshes folder listings when their contents change, whether on this node or another. */
import { followChanges } from '../api/drive'
import { refresh } from './folders'
import { connection, useStream } from './follow'
import { refreshPerson } from './login'
import { followMove } from './moves'

/**
 * Listeners that are called with the paths that have changed, or without paths if anything may have
 * changed, as it may whenever the stream starts.
 */
export const changeListeners = new Set<(paths?: readonly string[]) => void>()

async function readChanges(signal: AbortSignal): Promise<void> {
  for await (const { isReset, changes = [] } of followChanges({ signal })) {
    connection.set('here')
    // The permissions may have changed while the stream was closed.
    if (isReset) await refreshPerson().catch(() => {})
    for (const { path, from } of changes) if (from) followMove(from, path)
    const paths = changes.flatMap(({ path, from }) => (from ? [path, from] : [path]))
    refresh(isReset ? undefined : paths)
    if (isReset || paths.length > 0)
      for (const listener of changeListeners) listener(isReset ? undefined : paths)
  }
}

/**
 * Subscribes to the node's change stream and keeps folder listings up to date while the component
 * is mounted.
 */
export function useChanges(): void {
  useStream(readChanges)
}
