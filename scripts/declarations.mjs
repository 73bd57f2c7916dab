/**
 * Writes `dist/index.d.ts`: the types of the public API in one file. They need only those of
 * Node.js.
 */
import { rollup } from 'rollup'
import { dts } from 'rollup-plugin-dts'

export async function writeDeclarations({ input, output }) {
  const bundle = await rollup({
    input,
    external: [/^node:/],
    plugins: [dts({ respectExternal: true })],
  })
  await bundle.write({ file: output })
  await bundle.close()
}
