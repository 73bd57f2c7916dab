/** The baseline of transfers over HTTP. */
import { spawn } from 'node:child_process'

/**
 * Serves a folder with nothing but Node.js. @param readBytes of the stream. @default that of
 * Node.js, 64 KiB
 */
export async function bareServer(
  folder: string,
  readBytes?: number,
): Promise<{ url: string; pid: number; stop(): void }> {
  const code = `
    const fs = require('fs'), { pipeline } = require('stream')
    require('http').createServer((request, response) => {
      const file = ${JSON.stringify(folder)} + request.url
      fs.stat(file, (_, { size }) => {
        response.setHeader('content-length', size)
        pipeline(fs.createReadStream(file, { highWaterMark: ${readBytes} }), response, () => {})
      })
    }).listen(0, '127.0.0.1', function () { console.log(this.address().port) })`
  const child = spawn(process.execPath, ['-e', code], { stdio: ['ignore', 'pipe', 'inherit'] })
  const [port] = (await child.stdout[Symbol.asyncIterator]().next()).value.toString().split('\n')
  return { url: `http://127.0.0.1:${port}`, pid: child.pid!, stop: () => child.kill('SIGKILL') }
}
