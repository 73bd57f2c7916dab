/** The executable: argv → exit code. Loaded by `bin/dps-node.cjs`. */
import { exitProcess } from './output/exit.js'
import { processIo } from './output/io.js'
import { rotateLog } from './output/log-rotation.js'
import { fromFstab } from './program/fstab.js'
import { run } from './run.js'

// In this order, because `io` keeps the environment for a restart, and `rotateLog` changes it.
const io = processIo()
rotateLog(process.env)
void run(fromFstab(process.argv.slice(2)), io).then(exitProcess)
