import { expect, test } from 'vitest'
import { isLoopback, networkOf } from '../../src/parsing/index.js'

test.each([
  ['192.0.2.7', '192.0.2.7'],
  ['::ffff:192.0.2.7', '192.0.2.7'],
  ['::FFFF:c000:207', '192.0.2.7'],
  ['2001:db8:0:1::7', '2001:db8:0:1'],
  ['2001:0DB8:0000:0001:a:b:c:d', '2001:db8:0:1'],
  ['2001:db8::1:2:3:192.0.2.7', '2001:db8:0:1'],
  ['fe80::1%br-lan.5', 'fe80:0:0:0'],
  ['', ''],
  ['no:address', 'no:address'],
])('limits count %j as %j', (address, network) => {
  expect(networkOf(address)).toBe(network)
})

test('only IP addresses count as loopback, not hostnames that resemble them', () => {
  const own = ['127.0.0.1', '127.9.9.9', '::1', '0:0:0:0:0:0:0:1', '::ffff:127.0.0.1']
  const others = ['127.example.org', '127.0.0.1.example.org', 'localhost', '128.0.0.1', '::', '']
  expect([...own, ...others].filter(isLoopback)).toEqual(own)
})
