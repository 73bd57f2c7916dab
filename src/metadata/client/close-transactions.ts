import { CLOSE_TRANSACTIONS_MAX } from '../namespace/index.js'
import type { ExecuteOptions, MetadataClient } from './metadata-client.js'

/**
 * Closes any number of transactions, in as many commands as that takes. Afterwards none of them can commit.
 *
 * @throws like `MetadataClient.execute`
 */
export async function closeTransactions(
  metadata: Pick<MetadataClient, 'execute'>,
  ids: readonly number[],
  options: ExecuteOptions,
): Promise<void> {
  for (let at = 0; at < ids.length; at += CLOSE_TRANSACTIONS_MAX) {
    const transactionIds = ids.slice(at, at + CLOSE_TRANSACTIONS_MAX)
    const close = { type: 'closeTransactions' as const, transactionIds, expiredOnly: false }
    // The command may end early. It closes none only if none is open.
    for (let left = transactionIds.length; left > 0; ) {
      const { closed } = await metadata.execute(close, options)
      left = closed === 0 ? 0 : left - closed
    }
  }
}
