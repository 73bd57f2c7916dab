import { expect, test } from 'vitest'
import { ownMacs } from '../../src/network/index.js'

test('finds the addresses of network cards', () => {
  const card = { address: '192.168.1.5', netmask: '255.255.255.0', family: 'IPv4' as const }
  const interfaces = {
    lo: [{ ...card, internal: true, mac: '00:00:00:00:00:00', cidr: null }],
    eth0: [{ ...card, internal: false, mac: 'a4:bb:6d:01:02:03', cidr: null }],
    tun0: [{ ...card, internal: false, mac: '00:00:00:00:00:00', cidr: null }],
  }
  expect(ownMacs(interfaces)).toEqual(['a4:bb:6d:01:02:03'])
  const containers = Array.from({ length: 9 }, (_, i) => {
    return { ...card, internal: false, mac: `02:42:ac:11:00:0${i}`, cidr: null }
  })
  expect(ownMacs({ docker0: containers, ...interfaces })[0]).toBe('a4:bb:6d:01:02:03')
})
