// @module-tag full
/** `--lan` on a server with several interfaces, in a network of its own. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { pairDevice } from '../support/devices.js'
import { canMakeHosts, Hosts } from '../support/hosts.js'
import { spawnNode } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

const hasCurl = spawnSync('curl', ['--version']).error === undefined

test.skipIf(!canMakeHosts() || !hasCurl)(
  'the drive is accessible on the local network from when the owner opens it until they close it',
  async () => {
    const hosts = new Hosts(2, cleanUp)
    const [server, laptop] = [hosts.prefix(0), hosts.prefix(1)]
    const on = ([command, ...words]: string[], ...args: string[]) =>
      spawn(command!, [...words, ...args])
    const curl = ([command, ...words]: string[], ...args: string[]) =>
      spawnSync(command!, [...words, 'curl', '-sf', '--noproxy', '*', ...args]).stdout.toString()
    for (const name of ['docker0', 'wg0']) hosts.ip(0, `link add ${name} up type veth`)
    for (const name of ['veth0', 'veth1']) hosts.ip(0, `link set ${name} up`)
    hosts.ip(0, 'addr add 172.17.0.1/16 dev docker0')
    hosts.ip(0, 'addr add 10.8.0.1/24 dev wg0')
    hosts.ip(0, 'route add default dev control')
    // The laptop also plays a machine on the internet.
    hosts.ip(1, 'addr add 203.0.113.9/32 dev lo')
    hosts.ip(0, `route add 203.0.113.9 via ${hosts.address(1)}`)
    const node = await spawnNode({ prefix: server, flags: ['--api', '127.0.0.1:4180'] })
    const url = `https://${hosts.address(0)}:4180`
    const authority = () => curl(laptop, '-k', `${url}/ca.crt`)
    const config = () => readFileSync(join(node.dataDir, 'config.toml'), 'utf8')
    expect(authority()).toBe('')

    const listens = `require('net').createServer().listen(4180, '${hosts.address(0)}', console.log)`
    const other = on(server, process.execPath, '-e', listens)
    cleanUp(() => void other.kill())
    await once(other.stdout, 'data')
    expect((await node.run(['web', '--lan'])).stderr).toContain('4180 is in use by another program')
    expect(config()).not.toContain('lan = true')
    await Promise.all([once(other, 'exit'), other.kill()])

    const { stdout } = await node.ok(['web', '--lan'])
    expect(stdout).toContain(`On your network https://${hosts.control(0)}:4180/#login=`)
    expect(stdout).toContain(`Other addresses: ${url}, https://10.8.0.1:4180\n`)
    const trusted = join(tempDir(), 'drive.crt')
    writeFileSync(trusted, authority())
    const isServed = (at: string, ...flags: string[]) =>
      curl(laptop, '--cacert', trusted, ...flags, `${at}/ca.crt`) !== ''
    expect([isServed(url), isServed(url, '--interface', '203.0.113.9')]).toEqual([true, false])
    const device = await pairDevice(node, { prefix: server })
    await device.ok(['mkdir', '/album'])
    const shared = await device.ok(['share', '/album'])
    expect(shared.stdout).toContain(`https://${hosts.control(0)}:4180/#share=`)

    // Without the flag, as a service starts it, and with a new address from DHCP.
    await node.restart()
    expect(isServed(url)).toBe(true)
    const moved = hosts.address(50)
    hosts.ip(0, `addr add ${moved}/24 dev data`)
    await eventually('the certificate has the new address', () => isServed(`https://${moved}:4180`))

    const watch = `${url}/dps.api.v1.AccessService/WebLogin`
    const head = ['-H', `authorization: Bearer ${node.token}`]
    // One empty message. The call waits until somebody uses its login.
    const request = join(tempDir(), 'request')
    writeFileSync(request, Buffer.alloc(5))
    const body = ['-H', 'content-type: application/connect+proto', '--data-binary', `@${request}`]
    const waiting = on(laptop, 'curl', '-sfkN', '--noproxy', '*', ...head, ...body, watch)
    const ended = once(waiting, 'exit')
    await once(waiting.stdout, 'data')
    await node.ok(['web', '--no-lan'])
    await ended
    expect(isServed(url)).toBe(false)
    expect(curl(server, `${node.api}/ready`)).not.toBe('')
    expect(config()).toContain('lan = false')
  },
)
