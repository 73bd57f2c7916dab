// @module-tag slow
/**
 * Data and peers of another format are refused as such, and stay as they are. Vaults:
 * `test/vault/other-format.test.ts`.
 */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { FEATURE_LEVEL, FORMAT, parseStamp, protocolId } from '../../src/base/index.js'
import { decodeToken, encodeToken } from '../../src/metadata/members/calls-codec.js'
import { MountJournal } from '../../src/mount/journal.js'
import { Dialer, messagesOf } from '../../src/network/index.js'
import { findNode } from '../../src/paired-device/search.js'
import { PairDatabase } from '../../src/sync/adapters/index.js'
import { PairFiles } from '../../src/sync/index.js'
import { cli } from '../cli/support.js'
import { startHost } from '../network/host-support.js'
import { collect } from '../support/files.js'
import { startPeer } from '../support/nodes.js'
import { cleanUp, tempDir } from '../support/temp.js'
import { exactTree, writeTree } from '../support/trees.js'

const run = (dataDir: string, command: string) =>
  cli([...command.split(' '), '--data-dir', dataDir])

async function ok(dataDir: string, command: string): Promise<void> {
  const { code, stderr } = await run(dataDir, command)
  expect(code, `${command}: ${stderr}`).toBe(0)
}

test('next to a node with a higher feature level, commands only call that node', async () => {
  const { dataDir, node } = await startPeer('a')
  const stamp = { dataFormat: FORMAT, level: FEATURE_LEVEL + 1 }
  writeFileSync(join(dataDir, 'version.json'), JSON.stringify(stamp))
  const env = { DPS_TOKEN: node.api.token }
  for (const command of ['reset --force', `sync add ${tempDir()} /a --node ${node.api.url}`]) {
    const { stderr } = await cli([...command.split(' '), '--data-dir', dataDir], { env })
    expect(stderr, command).toContain('needs a newer dps-node')
  }
  await ok(dataDir, 'ls /')
})

describe.each([1, FORMAT + 1])('format %i', (format) => {
  const said = `has format ${format}`

  /**
   * Changes the number that this program has written into a file. An outdated copy would mark that
   * as corruption.
   */
  function renumber(file: string): void {
    const number = new RegExp(`(?<=ormat": ?|dps-history )${FORMAT}`)
    writeFileSync(file, readFileSync(file, 'utf8').replace(number, String(format)))
    rmSync(`${file}.copy`, { force: true })
  }

  async function expectRefused(dataDir: string, commands: string[], untouched = dataDir) {
    const before = exactTree(untouched)
    for (const command of commands) {
      const refusal = { code: 1, stderr: expect.stringContaining(said) }
      expect(await run(dataDir, command), command).toMatchObject(refusal)
    }
    expect(exactTree(untouched)).toEqual(before)
  }

  test('a data directory in another format is rejected and left untouched, even by reset', async () => {
    const dataDir = tempDir()
    await ok(dataDir, 'init')
    const version = join(dataDir, 'version.json')
    const opening = ['start', 'init', `salvage ${dataDir} --to ${tempDir()}`]
    // As after somebody has edited the version file.
    renumber(join(dataDir, 'disk', 'disk.json'))
    await expectRefused(dataDir, [...opening, 'gc', 'reset --force'])
    renumber(version)
    const others = ['status', 'config set node.name a', `sync add ${tempDir()} /a`, 'reset --force']
    await expectRefused(dataDir, [...opening, ...others])
    await ok(dataDir, 'version')
    rmSync(version)
    await expectRefused(dataDir, opening)
  })

  test("a device's directory is rejected, regardless of its settings", async () => {
    const dataDir = tempDir()
    const version = JSON.stringify({ dataFormat: format })
    writeTree(dataDir, { 'version.json': version, 'device.json': '{}', 'config.toml': 'new = 1' })
    await expectRefused(dataDir, ['start', 'ls /', 'sync run', 'device leave --force'])
  })

  test('a disk is not opened, added, salvaged or erased', async () => {
    const [dataDir, disk] = [tempDir(), tempDir()]
    const add = `disk add ${disk} --capacity 1G`
    await ok(dataDir, 'init')
    await ok(dataDir, add)
    renumber(join(disk, 'disk.json'))
    const salvage = `salvage ${dataDir} ${disk} --to ${tempDir()}`
    await expectRefused(dataDir, ['ls /', salvage, 'reset --force'], disk)
    for (const name of ['disks.json', 'disks.json.copy']) rmSync(join(dataDir, name))
    await expectRefused(dataDir, [add], disk)
  })

  test('an exported history is not reported as corrupt', async () => {
    const { dataDir } = await startPeer('a')
    const folder = tempDir()
    const file = join(folder, 'export')
    for (const step of ['mkdir /a', 'history seal', `history export ${file}`])
      await ok(dataDir, step)
    renumber(file)
    const commands = ['verify', 'import', 'rebuild --from'].map((verb) => `history ${verb} ${file}`)
    await expectRefused(dataDir, commands, folder)
  })

  test('a pair is not synced, and keeps its database until it is removed', async () => {
    const [dataDir, local] = [tempDir(), tempDir()]
    writeTree(local, { a: 'one' })
    const add = `sync add ${local} /a`
    for (const step of ['init', add, 'sync run']) await ok(dataDir, step)
    const files = new PairFiles(dataDir)
    const open = () => PairDatabase.open(join(files.stateFolder(files.ids()[0]!), 'db'))
    const before = await open()
    await before.write([['facts', JSON.stringify({ format })]])
    const records = await collect(before.records()).finally(() => before.close())
    const { stdout, stderr } = await run(dataDir, 'sync run')
    expect(stdout + stderr).toContain(said)
    const after = await open()
    expect(await collect(after.records()).finally(() => after.close())).toEqual(records)
    for (const step of [`sync rm ${local}`, add, 'sync run']) await ok(dataDir, step)

    const settings = join(files.folder, `${files.ids()[0]}.json`)
    renumber(settings)
    await expectRefused(dataDir, ['sync run', add], files.folder)
    rmSync(settings)
    for (const step of [add, 'sync run']) await ok(dataDir, step)
  })

  test("a mount's journal is not rewritten", () => {
    const folder = tempDir()
    const path = join(folder, 'journal')
    new MountJournal(path, false).close()
    if (format === 1) writeFileSync(path, '{"client":"c","root":"/"}\n')
    else renumber(path)
    const before = exactTree(folder)
    expect(() => new MountJournal(path, true)).toThrow(said)
    expect(exactTree(folder)).toEqual(before)
  })

  test("members, joining nodes and devices report a peer's format", async () => {
    const { host: other, addr } = await startHost()
    const { host } = await startHost()
    await host.connect(addr)
    const openRaft = () => host.openReservedStream(other.peerId, protocolId('raft'))
    // A node of the same format may be still starting.
    await expect(openRaft()).rejects.toMatchObject({ code: 'UNIMPLEMENTED' })
    const asked = '/dps/format/1.0.0'
    const own = await messagesOf(await host.openStream(other.peerId, asked), 100).read()
    expect(Buffer.from(own).toString()).toBe(`{"format":${FORMAT}}`)

    await other.libp2p.unhandle(asked)
    const answer = Buffer.from(JSON.stringify({ format }))
    if (format > 1)
      await other.libp2p.handle(asked, (stream) => messagesOf(stream, 100).write(answer))
    for (const name of ['raft', 'cluster', 'device'])
      await other.libp2p.handle(protocolId(name, format), () => {})
    const refusal = { reason: 'OTHER_FORMAT', message: expect.stringContaining(said) }
    await expect(openRaft()).rejects.toMatchObject(refusal)

    const { cluster } = (await startPeer('a')).client
    const invitation = decodeToken((await cluster.invite({})).token)
    const clusterId = [...invitation.clusterId].reverse().join('')
    const token = encodeToken({ ...invitation, clusterId, addrs: [addr] })
    await expect(cluster.join({ token })).rejects.toMatchObject(refusal)

    const dialer = await Dialer.create()
    cleanUp(() => dialer.close())
    const node = { peerId: other.peerId, name: 'b', addrs: [addr.replace(/\/p2p\/.*/, '')] }
    await expect(findNode(dialer, [node], { token, clusterId }, undefined)).rejects.toMatchObject(
      refusal,
    )
  })
})

test('a stamp keeps a commit id only if it is well-formed', () => {
  expect(parseStamp('{"format":3,"commit":"abcdef12"}')).toEqual({ format: 3, commit: 'abcdef12' })
  expect(parseStamp('{"format":3,"commit":"any text"}')).toEqual({ format: 3 })
})
