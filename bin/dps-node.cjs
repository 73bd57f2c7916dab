#!/usr/bin/env node
// The entry point. Checks the Node.js version, applies the settings that only take effect before
// other code runs, and starts the CLI.
'use strict'

const [major, minor] = process.versions.node.split('.').map(Number)
if (major < 20 || (major === 20 && minor < 19)) {
  process.stderr.write(
    `error: dps-node needs Node.js 20.19 or newer, but this is ${process.versions.node}\n` +
      'hint: install a newer version: https://nodejs.org\n',
  )
  process.exit(1)
}

// LevelDB needs more than the default four threads, because each write that waits for the disk
// blocks a thread. Node.js reads this variable when it first uses the thread pool.
process.env.UV_THREADPOOL_SIZE ??= '16'

// `runtime-options.ts` sets this variable for a process with enough memory. NODE_OPTIONS doesn't
// accept the flags below, and they must be set before a bundle is loaded, because the code cache
// depends on them. Only the V8 of Node.js 24 is known to have the second one.
const defersGc = process.env._DPS_DEFER_GC === '1' && major === 24
delete process.env._DPS_DEFER_GC
// Let the heap grow by at least 70% between full garbage collections. V8 also counts the memory of
// Buffers, so a node that sent 1 GiB would otherwise collect 97 times and spend half of its CPU time
// doing so.
require('node:v8').setFlagsFromString(`--heap-growing-percent=${defersGc ? 200 : 70}`)
if (defersGc) require('node:v8').setFlagsFromString('--external-memory-accounted-in-global-limit')
// A node triggers a garbage collection when it becomes idle after a busy period.
require('node:v8').setFlagsFromString('--expose-gc')

// A small Buffer keeps its whole pool alive, and Node.js 24 raised the default pool size to 64 KiB.
Buffer.poolSize = 8192

// Once a block of this size has been freed, the C library on Linux keeps freed memory for later
// allocations. Until then, it returns every chunk buffer to the operating system, and each new
// buffer costs 256 page faults, which can take up to half of a download's time.
void new ArrayBuffer(16 * 1024 * 1024)

try {
  require('./load.cjs').loadBundle('cli').main()
} catch (error) {
  const isMissing = ['ENOENT', 'MODULE_NOT_FOUND'].includes(error?.code)
  process.stderr.write(
    isMissing
      ? `error: ${error.message.split('\n')[0]}\nhint: if this is a git clone, build it first: npm run build\n`
      : `error: ${error?.stack ?? error}\n`,
  )
  process.exit(1)
}
