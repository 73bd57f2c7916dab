// @module-tag full
/** Folders are moved while a member runs 0.3.0, and again after it has been updated. */
import { expect, test } from 'vitest'
import { buildRelease, hasRelease } from '../support/earlier-release.js'
import { BIN, jsonLines } from '../support/processes.js'
import { eventually } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

test.skipIf(!hasRelease('0.3.0'))(
  'a move that would widen access is refused until permissions can follow their folders',
  async () => {
    const bin = await buildRelease('0.3.0')
    const cluster = await TestCluster.start(2, (at) => (at === 0 ? { bin } : {}), ['full-time'])
    const [old, current] = [cluster.nodes[0]!, cluster.nodes[1]!]
    const run = (command: string) => current.run(command.split(' '))
    const ok = (command: string) => current.ok(command.split(' '))
    const listed = async (what: string, node = current) =>
      jsonLines((await node.ok([what, 'ls', '--json'], { bin: node.bin })).stdout)
    await ok('user add kid --path /family --read-path /family/photos')
    expect((await ok('user add gran --path /gran')).stderr).toContain('also sees the earlier')
    expect((await run('user set gran --hide-past')).stderr).toContain('older version')
    await ok('user set gran --add-read-path /trip')
    await ok('mkdir /secret /links /lost')
    for (const path of ['/links', '/lost']) await ok(`share ${path}`)

    await current.ok(['put', '-', '/scan.pdf'], { input: 'first' })
    for (const command of ['share /scan.pdf', 'rm /scan.pdf']) await ok(command)

    expect((await ok('mv /trip /journey')).stderr).toContain('still refer to the old path')
    await ok('mv /lost /elsewhere')
    await ok('rm -r /family/photos')
    for (const command of ['mv /secret /trip', 'restore /family/photos --to /family/pictures'])
      expect((await run(command)).stderr, command).toContain('would get more access')
    await ok('restore /family/photos')
    const rename = 'mv /family/photos /family/pictures'
    expect((await run(rename)).stderr).toContain('would get more access')
    expect((await run('user set kid --display-name Zoë')).stderr).toContain('older version')
    const known = (await listed('user')).map(({ pastPaths, ...user }) => user)
    expect(await listed('user', old)).toEqual(known)

    await old.stop()
    old.bin = BIN
    await old.start()
    await eventually('the rename is accepted', async () => (await run(rename)).code === 0)
    await current.ok(['put', '-', '/scan.pdf'], { input: 'private' })
    await ok('mv /links /moved')
    await ok('mkdir /trip')
    for (const node of cluster.nodes) {
      expect(await listed('user', node)).toMatchObject([
        { name: 'gran', paths: ['/gran'], suspendedPaths: ['/trip'] },
        { name: 'kid', readOnlyPaths: ['/family/pictures'] },
      ])
      expect(node.log).not.toContain('the state machine stopped')
    }
    const links = (await listed('share')).map(({ path, broken }) => [path, broken])
    expect(links.sort()).toEqual([
      ['/lost', true],
      ['/moved', undefined],
      ['/scan.pdf', true],
    ])
  },
)
