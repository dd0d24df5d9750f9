// The links of the page `/ui` begin with `ui/`. If a proxy serves it under another name, they work only after a slash is added.

if (!/\/(ui)?$/.test(location.pathname)) location.replace(`${location.origin}${location.pathname}/${location.search}`);
