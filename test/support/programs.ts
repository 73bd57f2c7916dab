/** Finds programs of other projects. */
import { spawnSync } from 'node:child_process'

export const hasProgram = (command: string) => spawnSync(command, ['--version']).error === undefined

/** Debian installs modules for its own Python, which may not be the first one in the path. */
export const pythonWith = (...modules: string[]) =>
  ['python3', '/usr/bin/python3'].find(
    (python) => spawnSync(python, ['-c', `import ${modules.join()}`]).status === 0,
  )

export const pythonWithBoto = pythonWith('boto3')

/**
 * `.ci/run` doesn't download the newest releases of clients, because they can fail without any
 * commit here.
 */
export const clientsAreOff = process.env.DPS_TEST_CLIENTS === 'off'
