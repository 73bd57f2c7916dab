import { chmod, mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { unitText } from '../../src/cli/node/service-unit.js'
import { cli, fakeNode, tempDir } from './support.js'

/** An environment whose systemctl does as the lines say, and notes how it was called. */
async function systemd(script = '') {
  const home = await tempDir()
  const calls = join(home, 'calls')
  const bin = join(home, 'bin')
  await mkdir(bin)
  for (const name of ['systemctl', 'loginctl']) {
    const text = `#!/bin/sh\necho "${name} $*" >> "${calls}"\n${script}\nexit 0\n`
    await writeFile(join(bin, name), text)
    await chmod(join(bin, name), 0o755)
  }
  await writeFile(calls, '')
  return {
    env: { HOME: home, XDG_CONFIG_HOME: join(home, 'config'), PATH: `${bin}:/usr/bin:/bin` },
    unit: join(home, 'config', 'systemd', 'user', 'dps-node.service'),
    calls: async () => (await readFile(calls, 'utf8')).trim().split('\n'),
  }
}

describe('service', () => {
  test('service install: writes the unit, starts it, and says where the node is', async () => {
    const { env, unit, calls } = await systemd()
    const node = await fakeNode()
    const { code, stdout, stderr } = await node.cli(['service', 'install'], { env })
    expect(code, stderr).toBe(0)
    expect(stdout).toMatch(/^installed .*dps-node\.service\nAPI {8}http:\/\/127\.0\.0\.1:\d+\n$/)
    expect(stderr).toContain('journalctl --user -u dps-node')
    const text = await readFile(unit, 'utf8')
    expect(text).toContain(`start --data-dir ${node.dataDir}\n`)
    expect(text).toContain('WantedBy=default.target')
    expect((await calls()).slice(2)).toEqual([
      'systemctl --user daemon-reload',
      'systemctl --user enable dps-node.service',
      'systemctl --user restart dps-node.service',
      'loginctl enable-linger',
    ])
  })

  test('service install: a node that was started by hand has to be stopped first', async () => {
    const { env } = await systemd('[ "$2" = is-active ] && exit 3')
    const { code, stderr } = await (await fakeNode()).cli(['service', 'install'], { env })
    expect(code).toBe(11)
    expect(stderr).toContain('dps-node stop')
  })

  test('service: without systemd, the error says what to do instead', async () => {
    const env = { PATH: '/nonexistent' }
    for (const words of [['install'], ['remove'], ['install', '--system']]) {
      const { code, stderr } = await cli(['service', ...words], { env })
      expect(code).toBe(1)
      expect(stderr).toMatch(/^error: services need systemd, .*\nhint: .*dps-node start/)
    }
  })

  test('service remove: stops the node and deletes the unit; fails without a unit', async () => {
    const { env, unit, calls } = await systemd()
    await mkdir(join(unit, '..'), { recursive: true })
    await writeFile(unit, '')
    const { code, stderr } = await cli(['service', 'remove'], { env })
    expect(code, stderr).toBe(0)
    await expect(readFile(unit)).rejects.toThrow('ENOENT')
    expect(await calls()).toContain('systemctl --user disable --now dps-node.service')

    const none = await systemd('[ "$2" = cat ] && exit 1')
    const again = await cli(['service', 'remove'], { env: none.env })
    expect(again.code).toBe(4)
    expect(again.stderr).toContain('no service is installed')
  })

  test('service: the unit of the machine runs as a user, with escaped arguments', () => {
    const text = unitText({ command: ['/usr/bin/node', '/my disk/100%/a"b$c'], user: 'ann' })
    expect(text).toContain(
      'User=ann\nEnvironment=MALLOC_ARENA_MAX=2\nExecStart=/usr/bin/node "/my disk/100%%/a\\"b$$c"\n',
    )
    expect(text).toContain('WantedBy=multi-user.target')
  })
})
