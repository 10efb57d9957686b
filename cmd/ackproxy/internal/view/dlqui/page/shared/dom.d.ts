// The server answers shared/ with the files of the web UI. This tells the type checker where they are.
export * from '../../../live/page/dom.js';
