import pageAt from "../shop";

export default pageAt("/orders");
