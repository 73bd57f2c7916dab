// @module-tag full
/** Samba serves a mount with the settings in `docs/how-to/mount.md`, and `smbclient` uses it. */
import { execFile, spawn, spawnSync } from 'node:child_process'
import * as fs from 'node:fs'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { MIB, randomBytes } from '../support/data.js'
import { mountNode, noMountReason } from '../support/mounts.js'
import { ROOT, spawnNode } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { freePort } from '../support/test-cluster.js'

const isInstalled = ['smbd', 'smbclient'].every((name) => spawnSync(name, ['-V']).status === 0)
const reason = noMountReason ?? (isInstalled ? undefined : 'Samba is not installed')
/** Every Debian has these. The group `daemon` stands for the team. */
const [ANNA, BEN, TEAM] = ['daemon', 'bin', 'daemon']

test.skipIf(reason !== undefined)(
  `two users share a folder over SMB (${reason ?? 'Samba'})`,
  async () => {
    const node = await spawnNode()
    const mount = await mountNode(node, '--allow-other')
    const team = join(mount, 'team')
    fs.chmodSync(dirname(mount), 0o755)
    fs.mkdirSync(team)
    spawnSync('chgrp', [TEAM, team])
    fs.chmodSync(team, 0o2775)

    const [home, port] = [tempDir(), await freePort()]
    const share = /^\[team\]\n[^`]*/m.exec(
      fs.readFileSync(join(ROOT, 'docs/how-to/mount.md'), 'utf8'),
    )![0]
    const folders = [
      'private dir',
      'lock directory',
      'state directory',
      'cache directory',
      'pid directory',
      'ncalrpc dir',
    ]
    const settings = [
      '[global]',
      'interfaces = 127.0.0.1',
      'bind interfaces only = yes',
      `smb ports = ${port}`,
      'load printers = no',
      `log file = ${home}/log`,
      ...folders.map((name) => `${name} = ${home}`),
      // The test adds nobody to a group of this machine.
      share
        .replace('/mnt/dps/team', team)
        .replace('@team', `${ANNA} ${BEN}\nforce group = ${TEAM}`),
    ]
    const config = join(home, 'smb.conf')
    fs.writeFileSync(config, settings.join('\n'))
    fs.chmodSync(home, 0o755)
    for (const user of [ANNA, BEN]) {
      const added = spawnSync('smbpasswd', ['-c', config, '-s', '-a', user], {
        input: 'secret\nsecret\n',
      })
      expect(added.status, String(added.stderr)).toBe(0)
    }
    const server = spawn('smbd', ['--foreground', '--no-process-group', '-s', config], {
      detached: true,
      // It would take a socket there for its client.
      stdio: 'ignore',
    })
    cleanUp(() => void process.kill(-server.pid!, 'SIGKILL'))
    const smb = async (user: string, commands: string) => {
      const args = [
        '//127.0.0.1/team',
        '-p',
        `${port}`,
        '-s',
        config,
        '-U',
        `${user}%secret`,
        '-c',
        commands,
      ]
      const { stdout } = await promisify(execFile)('smbclient', args, {
        cwd: home,
        timeout: 60_000,
      })
      expect(stdout).not.toContain('NT_STATUS')
      return stdout
    }
    await eventually('Samba answers', () => smb(ANNA, 'ls').catch(() => undefined))

    const [first, second] = [randomBytes(5 * MIB, 1), randomBytes(1000, 2)]
    fs.writeFileSync(join(home, 'first'), first)
    fs.writeFileSync(join(home, 'second'), second)
    await smb(
      ANNA,
      'mkdir plans; put first plans/plan; put second old; put second old:Zone.Identifier',
    )
    await smb(
      BEN,
      'get plans/plan copy; put second plans/plan; put first plans/new; rename plans done; del old',
    )
    expect(fs.readFileSync(join(home, 'copy')).equals(first)).toBe(true)
    const accessOf = (name: string) =>
      spawnSync('stat', ['-c', '%a %U %G', join(team, name)])
        .stdout.toString()
        .trim()
    expect(['done', 'done/plan', 'done/new'].map(accessOf)).toEqual([
      `2775 ${ANNA} ${TEAM}`,
      `664 ${ANNA} ${TEAM}`,
      `664 ${BEN} ${TEAM}`,
    ])
    spawnSync('sync', [join(team, 'done')])
    await node.ok(['get', '/team', '-o', join(home, 'got')])
    expect(fs.readdirSync(join(home, 'got'), { recursive: true }).sort()).toEqual([
      'done',
      'done/new',
      'done/plan',
    ])
    expect(fs.readFileSync(join(home, 'got/done/plan'))).toEqual(second)

    // What arrives by another way can be changed by SMB too.
    await node.ok(['put', '-', '/team/done/note'], { input: 'note' })
    await smb(BEN, 'get done/note note; put second done/note')
    expect(fs.readFileSync(join(home, 'note'), 'utf8')).toBe('note')
  },
)
