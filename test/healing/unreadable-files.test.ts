// @module-tag full
/** What people see and can do while the only holder of some files is off. */
import { expect, test } from 'vitest'
import { cli } from '../cli/support.js'
import { type LocalPeer, startPeers } from '../support/nodes.js'
import { eventually } from '../support/temp.js'

const run = ({ dataDir }: LocalPeer, args: string, text = '') =>
  cli([...args.split(' '), '--data-dir', dataDir], { stdin: [Buffer.from(text)] })

test('while a holder is offline, a restricted token lists its own files, and give-up spares a cached file', async () => {
  const peers = await startPeers(3, {
    'cluster.suspect_after': 2000,
    'cluster.offline_after': 4000,
  })
  const [reader, , holder] = peers as [LocalPeer, LocalPeer, LocalPeer]
  await holder.client.namespace.mkdir({ path: '/mira' })
  for (const path of ['/mira/cached', '/other']) {
    await run(holder, `put - ${path} --policy 1-copies`, path)
  }
  expect((await run(reader, 'cat /mira/cached')).stdout).toBe('/mira/cached')
  const { secret } = await reader.client.access.createToken({ paths: ['/mira'] })
  await holder.node.stop()
  await eventually('they are listed', async () => (await run(reader, 'repair ls')).code === 3)

  const listAs = (path: string) =>
    cli(['repair', 'ls', path, '--node', reader.node.api.url], { env: { DPS_TOKEN: secret } })
  for (const path of ['/', '/mira']) {
    const { stdout } = await listAs(path)
    expect(stdout).toMatch(/^unavailable .* \/mira\/cached +waiting for n2\n$/)
  }
  expect((await listAs('/other')).stderr).toContain('does not have access')

  expect(await run(reader, 'repair give-up --force')).toMatchObject({ code: 3, stdout: '' })
  const { stdout } = await run(reader, 'repair give-up --unavailable --force')
  expect(stdout).toBe('moved to the trash: /other\n')
})
