#!/usr/bin/env node
// Checks the version of Node.js, sets what can be set only before anything else runs, and starts the commands.
'use strict'

const [major, minor] = process.versions.node.split('.').map(Number)
if (major < 20 || (major === 20 && minor < 19)) {
  process.stderr.write(
    `error: dps-node needs Node.js 20.19 or newer, this is ${process.versions.node}\n` +
      'hint: install a newer one: https://nodejs.org\n',
  )
  process.exit(1)
}

// LevelDB needs more than the usual four threads, because a write that waits for the disk keeps one busy. Node reads
// this number when the first thread is needed.
process.env.UV_THREADPOOL_SIZE ??= '16'

// Lets the heap grow by 70 % between full garbage collections. V8 counts the bytes of Buffers too, so a
// node that sent 1 GiB would otherwise collect 97 times, which took half of its processor time.
require('node:v8').setFlagsFromString('--heap-growing-percent=70')
// A node collects its garbage when a load has ended.
require('node:v8').setFlagsFromString('--expose-gc')

// A small Buffer keeps its whole pool in memory for as long as it lives. Node.js 24 has raised their size to 64 KiB.
Buffer.poolSize = 8192

// Once a block of this size was freed, the C library of Linux keeps freed memory for the next buffers. Before that, it
// returns each buffer of a chunk to the system, and every new one costs 256 page faults: up to half of the time of a
// download.
void new ArrayBuffer(16 * 1024 * 1024)

try {
  require('./load.cjs').loadBundle('cli').main()
} catch (error) {
  const isMissing = ['ENOENT', 'MODULE_NOT_FOUND'].includes(error?.code)
  process.stderr.write(
    isMissing
      ? `error: ${error.message.split('\n')[0]}\nhint: in a clone, build first: npm run build\n`
      : `error: ${error?.stack ?? error}\n`,
  )
  process.exit(1)
}
