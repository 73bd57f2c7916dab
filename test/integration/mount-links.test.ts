// @module-tag full
/** `mount --link-as-copy`, with the programs that need it. */
import { execFileSync, spawnSync } from 'node:child_process'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { mountNode, noMountReason } from '../support/mounts.js'
import { spawnNode } from '../support/processes.js'
import { tempDir } from '../support/temp.js'

const hasRsnapshot = spawnSync('rsnapshot', ['version']).status === 0
const sh = (cwd: string, script: string) =>
  execFileSync('sh', ['-ec', script], { cwd, encoding: 'utf8' })

describe.skipIf(noMountReason !== undefined)('with --link-as-copy', () => {
  test('a link is a separate file with all that was written to its source', async () => {
    const node = await spawnNode()
    const mount = await mountNode(node, '--link-as-copy')
    const [a, b] = [join(mount, 'a'), join(mount, 'b')]
    const fd = fs.openSync(a, 'w', 0o640)
    fs.writeSync(fd, 'still open')
    fs.linkSync(a, b)
    fs.writeSync(fd, ', and more')
    fs.closeSync(fd)
    expect(fs.readFileSync(a, 'utf8')).toBe('still open, and more')
    expect(fs.readFileSync(b, 'utf8')).toBe('still open')
    expect(fs.statSync(b)).toMatchObject({ mode: 0o100640, nlink: 1 })
    expect(() => fs.linkSync(a, b)).toThrow('EEXIST')

    await node.ok(['history', 'seal'])
    const past = join(mount, '.history', fs.readdirSync(join(mount, '.history')).at(-1)!)
    expect(() => fs.linkSync(join(past, 'b'), join(mount, 'c'))).toThrow('EXDEV')
  })

  test('tar -x and cp -al copy a folder with hard links', async () => {
    const mount = await mountNode(await spawnNode(), '--link-as-copy')
    const local = tempDir()
    sh(local, 'mkdir -p d/sub; seq 300000 > d/big; echo text > d/small; ln -s small d/symlink')
    sh(local, 'ln d/big d/small d/sub/; touch -d 2020-01-01 d/big d/small; tar -cf d.tar d')
    sh(mount, `tar -xf ${local}/d.tar; cp -al d e; diff -r ${local}/d d; diff -r ${local}/d e`)
    const list = "find . -type f -printf '%p %m %T@\\n' -o -type l -printf '%p %l\\n' | sort"
    expect(sh(join(mount, 'e'), list)).toBe(sh(join(local, 'd'), list))
  })

  test.skipIf(!hasRsnapshot)('rsnapshot rotates three times', async () => {
    const mount = await mountNode(await spawnNode(), '--link-as-copy')
    const local = tempDir()
    const settings = [
      'config_version 1.2',
      `snapshot_root ${mount}/snapshots/`,
      'cmd_cp /bin/cp',
      'cmd_rsync /usr/bin/rsync',
      'retain daily 3',
      `backup ${local}/home/./ pc/`,
    ]
    fs.writeFileSync(join(local, 'conf'), `${settings.join('\n').replaceAll(' ', '\t')}\n`)
    sh(local, 'mkdir home; seq 100000 > home/same')
    for (const day of [1, 2, 3, 4]) {
      sh(local, `seq ${day} > home/diary; rsnapshot -c conf daily`)
    }
    const snapshots = join(mount, 'snapshots')
    expect(fs.readdirSync(snapshots)).toEqual(['daily.0', 'daily.1', 'daily.2'])
    for (const age of [0, 1, 2]) {
      const folder = join(snapshots, `daily.${age}`, 'pc')
      sh(folder, `seq ${4 - age} | cmp - diary; cmp same ${local}/home/same`)
    }
  })
})
