/**
 * Writes `dist/index.d.ts`: the types of the public API in one file. They need only those of
 * Node.js.
 */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { rollup } from 'rollup'
import { dts } from 'rollup-plugin-dts'

export async function writeDeclarations({ root, output }) {
  // Below node_modules, so that the declarations find the packages that they import.
  const folder = mkdtempSync(join(root, 'node_modules', '.declarations-'))
  try {
    // The plugin could read the sources itself, but takes three times as long as the native compiler.
    const tsc = join(root, 'node_modules', 'typescript-native', 'bin', 'tsc')
    const emit = ['--noEmit', 'false', '--declaration', '--emitDeclarationOnly', '--noCheck']
    const places = ['--incremental', 'false', '--tsBuildInfoFile', 'null', '--rootDir', 'src']
    execFileSync(process.execPath, [tsc, '-p', '.', ...emit, ...places, '--outDir', folder], {
      cwd: root,
      stdio: 'inherit',
    })
    const bundle = await rollup({
      input: join(folder, 'index.d.ts'),
      external: [/^node:/, 'events'],
      plugins: [dts({ respectExternal: true })],
    })
    await bundle.write({ file: output })
    await bundle.close()
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}
