import aiohttp


async def call(session: aiohttp.ClientSession, method: str, path: str, body: object = None) -> tuple[int, str]:
    async with session.request(method, path, json=body) as response:
        return response.status, await response.text(errors="replace")
