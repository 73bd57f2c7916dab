import { expect, test } from 'vitest'
import { isTransactionClosed, leaseNameOf } from '../../src/write/index.js'
import { SoloMetadata } from '../support/namespace.js'

test("transactions: a lease's name indicates whether its transaction has ended", async () => {
  const metadata = new SoloMetadata()
  const open = { type: 'openTransaction' as const, holder: 'me', ttlMs: 60_000 }
  const { transactionId } = await metadata.execute(open)
  const lease = leaseNameOf({ transactionId, clusterId: 'mine' })
  const has = async (name: string) => isTransactionClosed(await metadata.read(), 'mine', name)
  expect(await has(lease)).toBe(false)
  await metadata.execute({
    type: 'closeTransactions',
    transactionIds: [transactionId],
    expiredOnly: false,
  })
  expect(await has(lease)).toBe(true)
  // This node has left the cluster of that transaction.
  expect(await has(leaseNameOf({ transactionId: 1, clusterId: 'another' }))).toBe(true)
  // Peers on the allow list may use other names. Their leases only expire.
  expect(await has('a name of its own')).toBe(false)
})
