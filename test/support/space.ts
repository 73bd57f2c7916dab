import type { ApiClient } from '../../src/client/index.js'
import { MIB, randomBytes } from './data.js'
import { pieces } from './files.js'

export const put = (client: ApiClient, path: string, mib: number, seed: number, options = {}) =>
  client.put(pieces(randomBytes(mib * MIB, seed), MIB), path, options)

export async function partsOf(client: ApiClient): Promise<[string, number][]> {
  const { space = {} } = await client.node.status({})
  return Object.entries(space).filter((part): part is [string, number] => part[0].endsWith('Bytes'))
}

/** The parts with at least 1 MiB, in MiB. */
export async function spaceOf(client: ApiClient) {
  const parts = (await partsOf(client)).map(
    ([name, bytes]) => [name, Math.floor(bytes / MIB)] as const,
  )
  return Object.fromEntries(parts.filter(([name, mib]) => mib > 0 && name !== 'ballastBytes'))
}
