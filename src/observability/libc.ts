/**
 * Bindings for two functions of the Linux C library that Node.js doesn't expose. Both are optional:
 * without them, a node merely uses more memory.
 */

const F_SETFD = 2
const STANDARD_STREAMS = [0, 1, 2]

/**
 * Binds a C library function given its C prototype. Returns undefined if the function is not
 * available on this system.
 */
async function libcFunction<Call>(prototype: string): Promise<Call | undefined> {
  if (process.platform !== 'linux') return undefined
  try {
    const { load } = await import('koffi')
    return load(null).func(prototype) as Call
  } catch {
    // Either the native module isn't installed, or the C library isn't glibc.
    return undefined
  }
}

let mallocTrim: Promise<((paddingBytes: number) => number) | undefined> | undefined

/**
 * Returns free pages of the C heap to the operating system using `malloc_trim(3)`. On its own,
 * glibc only shrinks the top of its heap, so a single buffer that outlives a transfer pins all the
 * memory below it. Does nothing without glibc.
 */
export async function trimNativeHeap(): Promise<void> {
  mallocTrim ??= libcFunction('int malloc_trim(size_t padding)')
  const trim = await mallocTrim
  trim?.(0)
}

/**
 * A function that replaces the current process image, like `execve(2)`. The process keeps its PID
 * and its standard streams.
 */
export type Execve = (file: string, args: string[], env: NodeJS.ProcessEnv) => void

/**
 * Returns `process.execve`, falling back to the C library's `execve` before Node.js 22.15. Returns
 * undefined if neither is available. Don't use it on Windows.
 */
export async function findExecve(): Promise<Execve | undefined> {
  if ('execve' in process) return process.execve as Execve
  type Strings = (string | null)[]
  const fcntl = await libcFunction<(...args: unknown[]) => number>('int fcntl(int, int, ...)')
  const execve = await libcFunction<(file: string, args: Strings, env: Strings) => number>(
    'int execve(const char *file, const char **args, const char **env)',
  )
  if (fcntl === undefined || execve === undefined) return undefined
  return (file, args, env) => {
    // Node.js marks all descriptors as close-on-exec.
    for (const descriptor of STANDARD_STREAMS) fcntl(descriptor, F_SETFD, 'int', 0)
    const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`)
    execve(file, [...args, null], [...variables, null])
  }
}
