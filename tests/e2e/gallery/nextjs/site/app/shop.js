const version = process.env.NEXT_PUBLIC_VERSION;

async function order() {
  "use server";
  return version;
}

export default function pageAt(path) {
  return function Page() {
    if (process.env.BROKEN?.split(",").includes(path)) throw new Error("the table coupons does not exist");
    return <form action={order}>{version}</form>;
  };
}
