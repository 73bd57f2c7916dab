// @module-tag full
/**
 * A real power cut: a copy of a loop device's image has only what the file system has written to
 * that device. `DPS_TEST_FILE_SYSTEMS=ext4,xfs,btrfs` runs it on several file systems.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { beforeAll, test } from 'vitest'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { hasProgram } from '../support/programs.js'
import { canMount } from '../support/small-disk.js'
import { cleanUp, tempDir } from '../support/temp.js'
import { Drive } from './computer.js'

let peer: LocalPeer
beforeAll(async () => {
  peer = await startPeer('power-cut')
})

const run = (command: string, ...args: string[]) => execFileSync(command, args, { stdio: 'pipe' })

function loopDisk(type: string) {
  const folder = tempDir('dps-power-')
  const [image, cut, path] = [join(folder, 'image'), join(folder, 'cut'), join(folder, 'mnt')]
  fs.mkdirSync(path)
  run('truncate', '-s', '320M', image)
  run(`mkfs.${type}`, '-q', image)
  run('mount', '-o', 'loop', image, path)
  cleanUp(() => void spawnSync('umount', ['-l', path]))
  const losePower = () => {
    run('cp', '--sparse=always', image, cut)
    run('umount', path)
    run('mount', '-o', 'loop', cut, path)
  }
  return { path, losePower }
}

test.for((process.env.DPS_TEST_FILE_SYSTEMS ?? 'ext4').split(','))(
  'synced files survive a power cut on %s, even if their writer never flushed them',
  async (type, { skip }) => {
    skip(
      !canMount() || spawnSync('losetup', ['--find']).status !== 0,
      'needs root and loop devices',
    )
    const isKnown = () => fs.readFileSync('/proc/filesystems', 'utf8').includes(type)
    skip(!hasProgram(`mkfs.${type}`) || !isKnown(), `needs mkfs.${type} and its driver`)
    const disk = loopDisk(type)
    const drive = new Drive(peer)
    const laptop = await drive.computer('laptop', { local: join(disk.path, 'docs') })
    const text = (word: string) => `${word} `.repeat(4_000)
    const names = ['appended', 'overwritten', 'replaced', 'renamed', 'copied', 'removed']
    laptop.write(Object.fromEntries(names.map((name) => [name, text(name)])))
    await laptop.sync()
    laptop.write({ 'half new': text('first half') })
    run('sync', '--file-system', disk.path)

    for (const name of ['appended', 'half new']) fs.appendFileSync(laptop.at(name), text('more'))
    fs.writeFileSync(laptop.at('overwritten'), text('OVERWRITTEN'), { flag: 'r+' })
    await drive.put({ equal: text('equal') })
    laptop.write({
      'folder/new': text('new'),
      'read-only/file': text('read-only'),
      large: text('large').repeat(40),
      equal: text('equal'),
      copy: text('copied'),
      temporary: text('replacement'),
    })
    fs.chmodSync(laptop.at('read-only/file'), 0o444)
    fs.chmodSync(laptop.at('read-only'), 0o555)
    laptop.move('temporary', 'replaced')
    laptop.move('renamed', 'folder/renamed')
    laptop.remove('copied', 'removed')
    const written = laptop.tree()
    await drive.expectEverywhere([laptop], written)

    disk.losePower()
    laptop.restart()
    await drive.expectEverywhere([laptop], written)
  },
)
