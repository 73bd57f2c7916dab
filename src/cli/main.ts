/**
 * The entry point of the executable. It runs the command line and exits with its exit code. Loaded
 * by `bin/dps-node.cjs`.
 */
import { exitProcess } from './output/exit.js'
import { processIo } from './output/io.js'
import { rotateLog } from './output/log-rotation.js'
import { fromFstab } from './program/fstab.js'
import { run } from './run.js'

// The order matters: `io` saves the environment for a restart, and `rotateLog` modifies it.
const io = processIo()
rotateLog(process.env)
void run(fromFstab(process.argv.slice(2)), io).then(exitProcess)
