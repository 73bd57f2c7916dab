import { join } from 'node:path'
import type { LevelDatastore } from 'datastore-level'
import type { ProviderLimitsInit } from '../../src/network/host/provider-limits.js'
import { type HostStore, openHostStore } from '../../src/network/host/store.js'
import { cleanUp, tempDir } from '../support/temp.js'

export type Key = Parameters<LevelDatastore['put']>[0]

/** The part of a key that the store uses. */
export function key(text: string): Key {
  return { toString: () => text } as Key
}

export async function openStore(
  dir = tempDir(),
  limits: ProviderLimitsInit = {},
): Promise<HostStore> {
  const store = await openHostStore(join(dir, 'dht'), () => {}, limits)
  cleanUp(() => store.close().catch(() => {}))
  return store
}

export async function contentOf(
  store: LevelDatastore,
  prefix: string,
): Promise<Map<string, number>> {
  const content = new Map<string, number>()
  for await (const pair of store.query({ prefix })) {
    content.set(pair.key.toString(), pair.value[0] ?? -1)
  }
  // The store writes this key itself when it is opened.
  content.delete('/dps/discovery-keys')
  return content
}

export const names = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, n) => `${prefix}${String(n).padStart(4, '0')}`)
