/** Every option in `/etc/fstab` is honoured or refused. */
import { expect, test } from 'vitest'
import { kernelOptionsOf } from '../../src/cli/node/mount-options.js'
import { fromFstab } from '../../src/cli/program/fstab.js'

const flagsOf = (options: string) => fromFstab(['dps:/a', '/mnt', '-o', options]).slice(5)
const forKernel = (options: string) =>
  kernelOptionsOf({ options: flagsOf(options).at(-1)!.slice('--options='.length) })

test('an option with the name of a flag becomes that flag', () => {
  expect(flagsOf('ro,data-dir=/a=b,allow_other,link-as-copy,cache=1GiB,uid=5,noexec')).toEqual([
    '--read-only',
    '--data-dir=/a=b',
    '--allow-other',
    '--link-as-copy',
    '--cache=1GiB',
    '--uid=5',
    '--options=noexec',
  ])
})

test('the kernel gets its options, but never suid or dev', () => {
  const options = 'rw,noexec,nofail,_netdev,x-systemd.after=a.service,user=anna,sync,dev,suid'
  expect(forKernel(options)).toEqual(['noexec', 'sync'])
})

test.each([
  'umask=022',
  'strictatime',
  'remount',
  'ro=0',
  'uid',
  'path=/b',
  'serve={}',
  'help',
  'constructor',
])('%s is refused', (option) => {
  expect(() => forKernel(`rw,${option}`)).toThrow(`option ${option} is not supported`)
})
