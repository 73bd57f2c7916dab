/** Refreshes folder listings when their contents change, whether on this node or another. */
import { followChanges } from '../api/drive'
import { refresh } from './folders'
import { connection, useStream } from './follow'

async function readChanges(signal: AbortSignal): Promise<void> {
  for await (const { isReset, changes = [] } of followChanges({ signal })) {
    connection.set('here')
    const paths = changes.flatMap(({ path, from }) => (from ? [path, from] : [path]))
    refresh(isReset ? undefined : paths)
  }
}

/**
 * Subscribes to the node's change stream and keeps folder listings up to date while the component
 * is mounted.
 */
export function useChanges(): void {
  useStream(readChanges)
}
