// @module-tag full
/** Mounts that serve services: the set-up at boot, updates, and several mounts of one folder. */
import { execFileSync, spawnSync } from 'node:child_process'
import * as fs from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { unitText } from '../../src/cli/service/systemd.js'
import { noMountReason } from '../support/mounts.js'
import { BIN, ROOT, spawnNode } from '../support/processes.js'
import { cleanUp, tempDir } from '../support/temp.js'

const GENERATOR = '/usr/lib/systemd/system-generators/systemd-fstab-generator'
const NOBODY = { uid: 65534, gid: 65534 }
const hasFuse3 = spawnSync('fusermount3', ['--version']).status === 0
const GUIDE = fs.readFileSync(join(ROOT, 'docs/how-to/mount.md'), 'utf8')
const FSTAB_LINE = /^dps:\/photos .*\n/m.exec(GUIDE)![0]

/** Creates an empty folder that everybody can reach, and unmounts it at the end of the test. */
function mountPoint(): string {
  const folder = join(tempDir(), 'mnt')
  fs.mkdirSync(folder)
  fs.chmodSync(dirname(folder), 0o755)
  cleanUp(() => void spawnSync('umount', ['-l', folder]))
  return folder
}

describe.skipIf(noMountReason !== undefined)('a mount for services', () => {
  test.skipIf(!fs.existsSync(GENERATOR))('starts between the node and the service', () => {
    const [units, fstab] = [tempDir(), join(tempDir(), 'fstab')]
    fs.writeFileSync(fstab, FSTAB_LINE)
    execFileSync(GENERATOR, [units, units, units], { env: { SYSTEMD_FSTAB: fstab } })
    const node = unitText({ command: ['/bin/true'], searchPath: '/bin', user: 'root' })
    fs.writeFileSync(join(units, 'dps-node.service'), node)
    const service = `${/^\[Unit\]\n[^`]*/m.exec(GUIDE)![0]}[Service]\nExecStart=/bin/true\n`
    fs.writeFileSync(join(units, 'media.service'), service)
    const names = ['dps-node.service', 'mnt-photos.mount', 'media.service']
    const { stdout, stderr, status } = spawnSync('systemd-analyze', ['verify', ...names], {
      env: { ...process.env, SYSTEMD_UNIT_PATH: `${units}:`, SYSTEMD_LOG_LEVEL: 'debug' },
      encoding: 'utf8',
      maxBuffer: 2 ** 26,
    })
    expect(status).toBe(0)
    expect(stderr).not.toContain('ordering cycle')
    const unit = (name: string) => stdout.split('-> Unit ').find((text) => text.startsWith(name))
    expect(unit('mnt-photos.mount')).toContain('After: dps-node.service')
    expect(unit('mnt-photos.mount')).not.toContain('Requires: dps-node.service')
    expect(unit('media.service')).toContain('After: mnt-photos.mount')
    expect(unit('media.service')).toContain('Requires: mnt-photos.mount')
  })

  test.skipIf(!hasFuse3)('honours or refuses the options in /etc/fstab', async () => {
    const node = await spawnNode()
    await node.ok(['mkdir', '/photos'])
    const folder = mountPoint()
    const documented = FSTAB_LINE.split(/ +/)[3]!
      .replace('/home/anna/.dps', node.dataDir)
      .replace('uid=anna,gid=anna', 'uid=nobody,gid=65534')
    const mount = (options: string) =>
      spawnSync('mount', ['-t', 'fuse', `${BIN}#dps:/photos`, folder, '-o', options], {
        encoding: 'utf8',
      })
    expect(mount(`${documented},umask=077`).stderr).toContain('umask=077 is not supported')
    expect(mount(documented.replace(',allow_other', '')).stderr).toContain('add --allow-other')
    expect(mount(`${documented},noexec`)).toMatchObject({ status: 0, stderr: '' })
    const script = `cp /bin/true ${folder}/ && echo written && ${folder}/true`
    const ran = spawnSync('sh', ['-c', script], { ...NOBODY, encoding: 'utf8' })
    expect(ran).toMatchObject({ stdout: 'written\n', status: 126 })
    expect(fs.statSync(folder)).toMatchObject(NOBODY)
  })
})
