// @module-tag slow
/** Credentials, password resets and public folders while the node or another member still runs 0.5.0. */
import { expect, test, vi } from 'vitest'
import * as service from '../../../src/gateway/api/node-service.js'
import { encodeCommand } from '../../../src/metadata/commands/table.js'
import { MetadataClient } from '../../../src/metadata/index.js'
import * as levels from '../../../src/metadata/state-machine/feature-level.js'
import { cli } from '../../cli/support.js'
import { startPeer } from '../../support/nodes.js'
import { cleanUp } from '../../support/temp.js'

function imitateOldNode() {
  const { nodeService } = service
  const spy = vi.spyOn(service, 'nodeService').mockImplementation((...args) => {
    const methods = nodeService(...args)
    const { run } = methods.id
    methods.id.run = async (...call) => ({ ...(await run(...call)), programLevel: 4 })
    return methods
  })
  cleanUp(() => spy.mockRestore())
}

async function drive(isOld: boolean) {
  if (isOld) imitateOldNode()
  const { client, dataDir } = await startPeer('home')
  const run = (argv: string) => cli(['--data-dir', dataDir, ...argv.split(' ')])
  await run('user add mira')
  return { client, run }
}

const hintedCommand = (stderr: string) =>
  /until then.*dps-node (?:--data-dir \S+ )?(.+)/.exec(stderr)![1]!

test('an old node is not asked for a credential or a reset whose limits it would ignore', async () => {
  const { client, run } = await drive(true)
  const commands = [
    'token create',
    'device invite',
    's3 key create',
    'connect aws',
    'connect davfs2',
  ]
    .map((command) => `${command} --path /mira`)
    .concat('connect restic', 'token create --metrics', 'user set mira --new-password')
  const stderr = expect.stringContaining('is too old')
  for (const command of commands)
    expect(await run(command), command).toMatchObject({ code: 1, stdout: '', stderr })
  expect((await client.access.listTokens({})).tokens).toEqual([])
  expect((await client.s3.listKeys({})).keys).toEqual([])
  expect((await run('user set mira --new-password --keep-tokens')).code).toBe(0)
})

test('with an old member, the hints name commands that work meanwhile', async () => {
  const { run } = await drive(false)
  const { execute } = MetadataClient.prototype
  const spy = vi.spyOn(MetadataClient.prototype, 'execute')
  cleanUp(() => spy.mockRestore())
  spy.mockImplementation(async function (this: MetadataClient, command, options) {
    if (command.type.startsWith('create')) encodeCommand(command, 4)
    return execute.call(this, command, options)
  })
  for (const command of ['connect restic', 'token create --metrics']) {
    const { code, stderr } = await run(command)
    expect(code, command).toBe(1)
    expect((await run(hintedCommand(stderr))).code, stderr).toBe(0)
  }
})

test('with an old member, a public folder is withdrawn when it is removed', async () => {
  const level = vi.spyOn(levels, 'usableFeatureLevel').mockReturnValue(4)
  cleanUp(() => level.mockRestore())
  const { client } = await startPeer('home')
  const files = ['/top/site/a', '/top/own', '/kept']
  await client.namespace.mkdir({ path: '/top/site', parents: true })
  for (const path of files) await client.put({ text: path }, path)
  for (const path of ['/top/site', '/top/own', '/kept'])
    await client.durability.applyPolicy({ path, policy: 'public' })
  const status = async () => (await client.node.status({})).publicPaths!
  const removal = { path: '/top', recursive: true }
  await expect(client.namespace.removePath({ ...removal, version: 1 })).rejects.toThrow()
  expect((await status()).paths).toHaveLength(3)
  await client.namespace.removePath(removal)
  expect(await status()).toMatchObject({ paths: ['/kept'], hasRemoved: false })
  await client.versions.restore({ path: '/top' })
  expect((await status()).paths).toEqual(['/kept'])
})
