// @module-tag slow
/** Credentials and password resets while the node or another member still runs 0.5.0. */
import { expect, test, vi } from 'vitest'
import * as service from '../../../src/gateway/api/access-service.js'
import { encodeCommand } from '../../../src/metadata/commands/table.js'
import { MetadataClient } from '../../../src/metadata/index.js'
import { cli } from '../../cli/support.js'
import { startPeer } from '../../support/nodes.js'
import { cleanUp } from '../../support/temp.js'

/** An old node revokes tokens only on request, and doesn't know the newer fields of its responses. */
function imitateOldNode() {
  const { accessService } = service
  const spy = vi.spyOn(service, 'accessService').mockImplementation((...args) => {
    const methods = accessService(...args)
    const [whoAmI, setUser] = [methods.whoAmI.run, methods.setUser.run]
    methods.whoAmI.run = async (...call) => ({
      ...(await whoAmI(...call)),
      limitsCredentials: false,
    })
    methods.setUser.run = async (request, call) => ({
      ...(await setUser({ ...request, keepTokens: true }, call)),
      revoked: [],
    })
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

test('a password reset on an old node revokes and lists the tokens', async () => {
  const { client, run } = await drive(true)
  const { device } = await client.devices.inviteDevice({ user: 'mira', name: 'planted' })
  await run('user set mira --new-password --keep-tokens')
  expect((await client.access.listTokens({})).tokens).toHaveLength(1)
  const { stdout } = await run('user set mira --new-password')
  expect(stdout).toMatch(new RegExp(`revoked 1 token.*\\n.*${device!.id} +planted`))
  expect((await client.access.listTokens({})).tokens).toEqual([])
})

test('an old node is not asked for a credential whose limits it would ignore', async () => {
  const { client, run } = await drive(true)
  const commands = [
    'token create',
    'device invite',
    's3 key create',
    'connect aws',
    'connect davfs2',
  ]
    .map((command) => `${command} --path /mira`)
    .concat('connect restic')
  const stderr = expect.stringContaining('the node is too old')
  for (const command of [...commands, 'token create --metrics'])
    expect(await run(command), command).toMatchObject({ code: 1, stdout: '', stderr })
  expect((await client.access.listTokens({})).tokens).toEqual([])
  expect((await client.s3.listKeys({})).keys).toEqual([])
  for (const command of commands)
    expect((await run(`${command} --show-past`)).code, command).toBe(0)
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
