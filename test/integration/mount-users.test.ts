// @module-tag full
/** The ways in which a machine and its users mount a cluster, besides root's `dps-node mount`. */
import { spawnSync } from 'node:child_process'
import { chmodSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { noMountReason } from '../support/mounts.js'
import { BIN, spawnNode } from '../support/processes.js'
import { cleanUp, tempDir } from '../support/temp.js'

const NOBODY = { uid: 65534, gid: 65534 }
const hasFuse3 = spawnSync('fusermount3', ['--version']).status === 0
// Where the project or Node is in a folder of root, others can't run it.
const isReadable = noMountReason === undefined && [BIN, process.execPath].every(canRead)

function canRead(path: string): boolean {
  return spawnSync('test', ['-r', path], NOBODY).status === 0
}

/** Creates an empty folder that everybody can reach. */
function folderForAll(): string {
  const folder = join(tempDir(), 'mnt')
  mkdirSync(folder)
  chmodSync(dirname(folder), 0o755)
  return folder
}

test.skipIf(!hasFuse3 || !isReadable)(
  'an ordinary user can mount the cluster, and only that user sees it',
  async () => {
    const { mode } = statSync('/dev/fuse')
    chmodSync('/dev/fuse', 0o666)
    cleanUp(() => chmodSync('/dev/fuse', mode & 0o777))
    const node = await spawnNode()
    const folder = folderForAll()
    spawnSync('chown', ['-R', 'nobody', folder, node.dataDir])
    const run = (command: string, ...args: string[]) => {
      const env = { ...process.env, HOME: dirname(folder) }
      return spawnSync(command, args, { ...NOBODY, env, encoding: 'utf8' })
    }
    const dps = (...args: string[]) =>
      run(process.execPath, BIN, '--data-dir', node.dataDir, ...args)
    cleanUp(() => void dps('umount', '--lazy', folder))
    expect(dps('mount', folder)).toMatchObject({ status: 0, stderr: '' })
    const written = run('sh', '-c', `echo text > ${folder}/file && cat ${folder}/file`)
    expect(written).toMatchObject({ stdout: 'text\n', stderr: '' })
    // Not even root.
    expect(() => readFileSync(join(folder, 'file'))).toThrow('EACCES')
    expect(dps('umount', folder)).toMatchObject({ status: 0 })
    expect((await node.ok(['cat', '/file'])).stdout).toBe('text\n')
  },
)

test.skipIf(!hasFuse3 || noMountReason !== undefined)(
  'mount(8) mounts the cluster with options from /etc/fstab',
  async () => {
    const node = await spawnNode()
    const text = join(tempDir(), 'text')
    writeFileSync(text, 'text')
    await node.ok(['mkdir', '/photos'])
    await node.ok(['put', text, '/photos/text'])
    const folder = folderForAll()
    const options = `data-dir=${node.dataDir},ro,allow_other,_netdev`
    // `mount` looks for `-t fuse.dps-node` only in the folders of the system, and here it isn't
    // installed.
    const args = ['-t', 'fuse', `${BIN}#dps:/photos`, folder, '-o', options]
    cleanUp(() => void spawnSync('umount', ['-l', folder]))
    const mounted = spawnSync('mount', args, { encoding: 'utf8' })
    expect(mounted, mounted.stderr).toMatchObject({ status: 0 })
    expect(readFileSync(join(folder, 'text'), 'utf8')).toBe('text')
    expect(() => writeFileSync(join(folder, 'text'), '')).toThrow('EROFS')
    expect(spawnSync('umount', [folder]).status).toBe(0)
  },
)
