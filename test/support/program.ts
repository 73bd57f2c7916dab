/** A long-running program on a mount, which a test drives one statement at a time. */
import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { cleanUp } from './temp.js'

const INTERPRETER = `
import errno, fcntl, hashlib, json, os, signal, sqlite3, sys, threading, time
os.chdir(sys.argv[1])
for line in sys.stdin:
    result = 'ok'
    try:
        exec(json.loads(line))
    except OSError as error:
        result = errno.errorcode[error.errno]
    except Exception as error:
        result = repr(error)
    print(result, flush=True)
`

export interface Program {
  pid: number
  /**
   * Runs Python statements. Resolves to `ok`, to what they assigned to `result`, or to the name of
   * the errno with which they failed.
   */
  run(code: string): Promise<string>
}

/**
 * Starts Python in a folder. A test must not open such files itself, because each process that it
 * starts would close them, and so wait for a node that is stopped.
 */
export function startProgram(folder: string): Program {
  const child = spawn('python3', ['-c', INTERPRETER, folder], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  cleanUp(() => void child.kill('SIGKILL'))
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]()
  return {
    pid: child.pid!,
    async run(code) {
      child.stdin.write(`${JSON.stringify(code)}\n`)
      return (await lines.next()).value ?? 'ended'
    },
  }
}
