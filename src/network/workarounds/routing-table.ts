/** Reads the routing table of kad-dht, which its public type does not declare. */
import type { KadDHT } from '@libp2p/kad-dht'
import { internalsOf } from './internals.js'

/** Returns the number of peers in the routing table. */
export function routingTableSize(dht: KadDHT): number {
  const { routingTable } = internalsOf<{ routingTable: object }>(dht, 'kad-dht', {
    routingTable: 'object',
  })
  return internalsOf<{ size: number }>(routingTable, 'the routing table', { size: 'number' }).size
}
