// @module-tag full
/** Certificates, checked by OpenSSL. */
import { execFileSync } from 'node:child_process'
import { generateKeyPairSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { isLocalHost } from '../../src/gateway/tls/local-hosts.js'
import { createAuthority, createNodeCertificate } from '../../src/gateway/tls/x509.js'
import { tempDir } from '../support/temp.js'

const DAY_MS = 86_400_000
const validity = { fromMs: Date.now() - DAY_MS, untilMs: Date.now() + 3 * DAY_MS }

function pem(certificate: Uint8Array): string {
  const text = Buffer.from(certificate).toString('base64').replace(/.{64}/g, '$&\n')
  return `-----BEGIN CERTIFICATE-----\n${text}\n-----END CERTIFICATE-----\n`
}

/**
 * Creates an authority, and lets OpenSSL check a certificate that it has signed for these hosts.
 */
function verify(hosts: string[], ...options: string[]): string {
  const dir = tempDir()
  const root = generateKeyPairSync('ec', { namedCurve: 'prime256v1' })
  const node = generateKeyPairSync('ec', { namedCurve: 'prime256v1' })
  const ca = createAuthority('Home', root.privateKey, { names: ['nas'], ...validity })
  const key = root.privateKey.export({ type: 'pkcs8', format: 'der' })
  const authority = { name: 'Home', certificate: ca, key }
  const certificate = createNodeCertificate(node.publicKey, authority, { hosts, ...validity })
  writeFileSync(join(dir, 'ca.pem'), pem(ca))
  writeFileSync(join(dir, 'node.pem'), pem(certificate))
  try {
    const flags = ['verify', '-x509_strict', '-purpose', 'sslserver', '-CAfile', 'ca.pem']
    return `${execFileSync('openssl', [...flags, ...options, 'node.pem'], { cwd: dir, stdio: 'pipe' })}`
  } catch (error) {
    return `${(error as { stderr: Buffer }).stderr}`
  }
}

test('OpenSSL accepts a node’s certificate for its names and addresses', () => {
  const hosts = ['nas', 'nas.local', '192.168.1.5', '::1', 'fe80::1']
  expect(verify(hosts, '-verify_hostname', 'nas.local')).toContain('OK')
  expect(verify(hosts, '-verify_ip', '192.168.1.5')).toContain('OK')
  expect(verify(hosts, '-verify_hostname', 'other')).toContain('hostname mismatch')
})

test('the CA can’t sign for other websites', () => {
  expect(verify(['bank.example.com'])).toContain('permitted subtree violation')
  expect(verify(['8.8.8.8'])).toContain('permitted subtree violation')
  const hosts = ['nas', 'x.nas', 'a.local', '10.1.2.3', '172.31.0.1', 'fd00::1', '::1']
  expect(hosts.filter((host) => !isLocalHost(host, ['nas']))).toEqual([])
  const others = ['bank.com', '172.32.0.1', '8.8.8.8', '2001:db8::1', 'notnas']
  expect(others.filter((host) => isLocalHost(host, ['nas']))).toEqual([])
})
