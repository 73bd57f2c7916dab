import { CLOSE_TRANSACTIONS_MAX } from '../namespace/index.js'
import type { ExecuteOptions, MetadataClient } from './metadata-client.js'

/**
 * Closes any number of write transactions, using as many commands as needed. Once this resolves,
 * none of the transactions can commit.
 *
 * @throws the same errors as `MetadataClient.execute`
 */
export async function closeTransactions(
  metadata: Pick<MetadataClient, 'execute'>,
  ids: readonly number[],
  options: ExecuteOptions,
): Promise<void> {
  for (let at = 0; at < ids.length; at += CLOSE_TRANSACTIONS_MAX) {
    const transactionIds = ids.slice(at, at + CLOSE_TRANSACTIONS_MAX)
    const close = { type: 'closeTransactions' as const, transactionIds, expiredOnly: false }
    // A command may stop before it has closed the whole batch, so repeat it. It closes nothing only
    // if none of the transactions is still open.
    for (let left = transactionIds.length; left > 0; ) {
      const { closed } = await metadata.execute(close, options)
      left = closed === 0 ? 0 : left - closed
    }
  }
}
