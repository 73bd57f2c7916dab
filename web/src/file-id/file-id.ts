/**
 * Computes, in a worker thread, the CID that the drive would assign to a file. Returns undefined if
 * the file can't be read or the signal is aborted. A file whose upload was interrupted ends up with
 * a different CID.
 */
export function fileIdOf(file: File, signal: AbortSignal): Promise<string | undefined> {
  return new Promise((resolve) => {
    const worker = new Worker(new URL('./worker.ts', import.meta.url), { type: 'module' })
    const end = (cid?: string) => {
      worker.terminate()
      signal.removeEventListener('abort', stop)
      resolve(cid)
    }
    const stop = () => end()
    signal.addEventListener('abort', stop)
    worker.onmessage = ({ data }: MessageEvent<string | undefined>) => end(data)
    worker.onerror = stop
    worker.postMessage(file)
  })
}
